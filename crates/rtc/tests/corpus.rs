//! Replays the committed inputs of the fuzz target.

#[path = "../fuzz/bodies.rs"]
mod bodies;

#[test]
fn rtp_session() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus/rtp_session");
    let files = Vec::from_iter(std::fs::read_dir(folder).unwrap());
    assert!(!files.is_empty());
    for file in files {
        bodies::rtp_session(&std::fs::read(file.unwrap().path()).unwrap());
    }
}
