//! The test that `docs/lifecycle.md` gives a node. Our types stand in, under Walrus's names.

use node_tables::BlobInfo;
use node_tables::merge::{
    BlobInfoOperand as BlobInfoMergeOperand, PerObjectOperand as PerObjectBlobInfoMergeOperand,
    PooledOperand as PerObjectPooledBlobInfoMergeOperand,
    StoragePoolOperand as StoragePoolInfoMergeOperand,
};
use snapshot_format::{PerObjectBlobInfo, PerObjectPooledBlobInfo, StoragePoolInfo};

// hook
#[test]
fn snapshot_hook_knows_every_variant() -> Result<(), node_hook::VariantError> {
    use node_hook::check_variants as check;
    check::<BlobInfo, BlobInfoMergeOperand>("aggregate_blob_info")?;
    check::<PerObjectBlobInfo, PerObjectBlobInfoMergeOperand>("per_object_blob_info")?;
    check::<PerObjectPooledBlobInfo, PerObjectPooledBlobInfoMergeOperand>(
        "per_object_pooled_blob_info",
    )?;
    check::<StoragePoolInfo, StoragePoolInfoMergeOperand>("storage_pool_info")
}
// end
