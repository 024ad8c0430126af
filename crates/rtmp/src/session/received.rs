//! Bytes received on a connection, and when to acknowledge them (Adobe "RTMP 1.0" (2012) section 5.4.3).

use super::answers::WINDOW_BYTES;

/// Received and acknowledged bytes.
#[derive(Debug)]
pub(super) struct Received {
    bytes: u64,
    acknowledged: u64,
    /// Bytes after which an acknowledgement is due.
    window: u32,
}

impl Default for Received {
    fn default() -> Self {
        Self { bytes: 0, acknowledged: 0, window: WINDOW_BYTES / 2 }
    }
}

impl Received {
    /// Notes received bytes. Returns the sequence number to acknowledge, if that is due.
    pub(super) fn note(&mut self, bytes: usize) -> Option<u32> {
        self.bytes += bytes as u64;
        if self.bytes - self.acknowledged < u64::from(self.window) {
            return None;
        }
        self.acknowledged = self.bytes;
        // It wraps at 2^32.
        Some(self.bytes as u32)
    }

    /// All received bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Acknowledges as often as the peer asks, and at least twice in the window that the server sets it
    /// (section 5.4.5): one that keeps to it never waits.
    pub(super) fn set_window(&mut self, bytes: u32) {
        self.window = bytes.min(WINDOW_BYTES / 2);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequence_numbers_wrap() {
        let mut received =
            Received { bytes: 1 << 32, acknowledged: 1 << 32, ..Received::default() };
        received.set_window(1000);
        assert_eq!(received.note(999), None);
        assert_eq!(received.note(5), Some(1004));
        assert_eq!(received.note(999), None);
    }

    #[test]
    fn window_of_the_peer_cannot_exceed_ours() {
        let mut received = Received::default();
        received.set_window(u32::MAX);
        assert_eq!(received.note(WINDOW_BYTES as usize / 2), Some(WINDOW_BYTES / 2));
    }
}
