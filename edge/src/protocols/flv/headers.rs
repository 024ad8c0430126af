//! The tags that FLV players need before the frames of a configuration.

use std::sync::Arc;

use media::Error;
use media::flv::writer::TagForm;
use media::manifest::Config;

use crate::protocols::push::chunk::{FrameBuffer, Framed, Headers};

#[derive(Debug)]
pub(super) struct FlvHeaders {
    config: Arc<Config>,
    form: TagForm,
    frame_rate_milli: Option<u32>,
}

impl FlvHeaders {
    /// Checked here once, so that rendering them at any timestamp cannot fail.
    pub(super) fn new(
        config: Arc<Config>,
        form: TagForm,
        frame_rate_milli: Option<u32>,
    ) -> Result<Self, Error> {
        form.write_preamble(FrameBuffer::with_capacity(1024).tags(), &config, frame_rate_milli, 0)?;
        Ok(Self { config, form, frame_rate_milli })
    }
}

/// FLV timestamps wrap at 32 bits.
impl Headers for FlvHeaders {
    /// File header, metadata and sequence headers.
    fn head(&self, time_ms: u64) -> Framed {
        let Self { config, form, frame_rate_milli } = self;
        let mut buffer = FrameBuffer::with_capacity(form.preamble_len(config, *frame_rate_milli));
        let written = form.write_preamble(buffer.tags(), config, *frame_rate_milli, time_ms as u32);
        debug_assert!(written.is_ok(), "checked in new");
        buffer.finish()
    }

    /// The sequence headers alone.
    fn change(&self, time_ms: u64) -> Framed {
        let mut buffer = FrameBuffer::with_capacity(self.form.sequence_headers_len(&self.config));
        let written = self.form.write_sequence_headers(buffer.tags(), &self.config, time_ms as u32);
        debug_assert!(written.is_ok(), "checked in new");
        buffer.finish()
    }
}

/// MPEG-TS has its tables and parameter sets in each key chunk.
#[derive(Debug)]
pub(super) struct TsHeaders;

impl Headers for TsHeaders {
    fn head(&self, _: u64) -> Framed {
        Framed::messages(bytes::Bytes::from_static(&media::ts::Muxer::PADDING))
    }

    fn change(&self, time_ms: u64) -> Framed {
        self.head(time_ms)
    }
}
