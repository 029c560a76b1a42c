//! Seeded writes, truncations, commits and restarts on one file, compared with a vector of bytes.

use super::{Model, Mounted, seeded};
use crate::fs::{Access, AttrChange};

const MAX_BYTES: usize = 100_000;

#[tokio::test]
async fn a_file_is_what_was_written_to_it() {
    for seed in 1..=8u64 {
        let mut below = seeded(seed);
        let model = Model::new();
        let mut mount = Mounted::with(&model, |options| options.spool_bytes = 60_000).await;
        let (mut file, mut expected) = (mount.create("f", false).await.unwrap(), Vec::new());
        for step in 0..400 {
            match below(12) {
                0..=6 => {
                    let offset = if below(3) == 0 { expected.len().min(MAX_BYTES) } else { below(MAX_BYTES) };
                    let data = vec![1 + below(255) as u8; 1 + below(20_000)];
                    mount.write(file, offset as u64, &data).await;
                    expected.resize(expected.len().max(offset + data.len()), 0);
                    expected[offset..offset + data.len()].copy_from_slice(&data);
                }
                7 | 8 => {
                    expected.resize(below(MAX_BYTES), 0);
                    let change = AttrChange { size: Some(expected.len() as u64), ..AttrChange::default() };
                    mount.fs.setattr(file.0, file.1, change).await.unwrap();
                }
                9 => {
                    mount.fs.fsync(file.0, file.1).await.unwrap();
                    assert!(model.content("f") == expected, "seed {seed}, step {step}");
                }
                10 => mount.follow(),
                _ => {
                    mount.close(file).await.unwrap();
                    assert!(model.content("f") == expected, "seed {seed}, step {step}");
                    if below(2) == 0 {
                        mount = mount.restart().await;
                    }
                    file = mount.open("f", Access::Write).await.unwrap();
                }
            }
            assert!(mount.read(file).await == expected, "seed {seed}, step {step}");
        }
        mount.close(file).await.unwrap();
        assert_eq!(model.keys(), ["f"], "seed {seed}");
    }
}
