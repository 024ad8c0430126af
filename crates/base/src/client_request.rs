//! What a publisher or player has sent to name its stream, for back-ends that decide on it.

/// The parts of a client's request. Any of them may hold a secret; those that its protocol lacks are empty.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct ClientRequest {
    /// The app and the stream name, where they may differ from those of the room: see [`crate::stream_name`].
    pub path: Option<(String, String)>,
    /// The query after the stream name, where the app may have another.
    pub stream_query: Option<String>,
    /// The URL of the app; RTMP's `tcUrl`.
    pub app_url: String,
    /// The page that contains the player.
    pub page_url: String,
    /// RTMP's `swfUrl`.
    pub swf_url: String,
    /// The client's name for itself.
    pub agent: String,
}

impl std::fmt::Debug for ClientRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientRequest").field("agent", &self.agent).finish_non_exhaustive()
    }
}
