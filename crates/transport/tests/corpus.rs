//! Replays the committed fuzz corpus. The fuzzer itself runs with `make fuzz`.

#[path = "../fuzz/bodies.rs"]
mod bodies;

#[test]
fn proxy_header() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus/proxy_header");
    let files: Vec<_> = std::fs::read_dir(folder).unwrap().collect();
    assert!(!files.is_empty(), "{folder} is empty");
    for file in files {
        bodies::proxy_header(&std::fs::read(file.unwrap().path()).unwrap());
    }
}
