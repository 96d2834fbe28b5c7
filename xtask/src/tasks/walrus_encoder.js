// Prints the ID that Walrus's released encoder gives each blob in the file named by the argument.
// Each blob is preceded by its number of shards (u16) and its length (u32), both little-endian.

const { readFileSync } = require("node:fs");
const { BlobEncoder } = require("@mysten/walrus-wasm");

const cases = readFileSync(process.argv[1]);
for (let offset = 0; offset < cases.length; ) {
  const shards = cases.readUInt16LE(offset);
  const start = offset + 6;
  const end = start + cases.readUInt32LE(offset + 2);
  const encoder = new BlobEncoder(shards);
  const [blobId] = encoder.compute_metadata(cases.subarray(start, end));
  encoder.free();
  console.log(Buffer.from(blobId).toString("base64url"));
  offset = end;
}
