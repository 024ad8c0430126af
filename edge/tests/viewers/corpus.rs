//! Replays the committed fuzz corpus. The fuzzer itself runs with `make fuzz`.

#[path = "../../fuzz/bodies.rs"]
mod bodies;

#[test]
fn stream_client() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus/stream_client");
    let files: Vec<_> = std::fs::read_dir(folder).unwrap().collect();
    assert!(!files.is_empty(), "{folder} is empty");
    for file in files {
        bodies::stream_client(&std::fs::read(file.unwrap().path()).unwrap());
    }
}
