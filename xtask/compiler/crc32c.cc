// Replaces RocksDB's `util/crc32c.cc`, and uses the CPU's CRC32C instruction if the CPU has it.
//
// On x86, RocksDB chooses at compile time: its table is several times slower, and a build with
// `-msse4.2` crashes on older CPUs. See docs/adr/0010-unity-build.md.

#include "rocksdb/util/crc32c.cc"

#if defined(__x86_64__) && !defined(__SSE4_2__)
#include <cpuid.h>
#include <nmmintrin.h>

namespace ROCKSDB_NAMESPACE::crc32c {

// Only this function is compiled for SSE4.2.
__attribute__((target("sse4.2")))
static uint32_t ExtendWithSse42(uint32_t crc, const char* data, size_t size) {
  uint64_t state = ~crc;
  for (; size >= 8; data += 8, size -= 8) {
    state = _mm_crc32_u64(state, DecodeFixed64(data));
  }
  for (; size > 0; data += 1, size -= 1) {
    state = _mm_crc32_u8(static_cast<uint32_t>(state), static_cast<uint8_t>(*data));
  }
  return ~static_cast<uint32_t>(state);
}

// Runs before `main`, and after the file above has set `ChosenExtend` to the table.
static const struct ChooseAtStartup {
  ChooseAtStartup() {
    // `__builtin_cpu_supports` needs the symbol `__cpu_model`, which Rust does not link on macOS.
    unsigned int eax, ebx, ecx, edx;
    if (__get_cpuid(1, &eax, &ebx, &ecx, &edx) && (ecx & bit_SSE4_2)) {
      ChosenExtend = ExtendWithSse42;
    }
  }
} choose_at_startup;

}  // namespace ROCKSDB_NAMESPACE::crc32c
#endif
