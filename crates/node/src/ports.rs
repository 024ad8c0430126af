//! Addresses of a process's listeners, with the real ports: what `dev --json` prints and tests connect to.

use std::net::SocketAddr;

use serde::Serialize;

/// The listeners of `tidewater dev`. The order of the fields is that of the printed line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Ports {
    /// Address for publishers.
    pub rtmp: SocketAddr,
    /// Addresses for viewers, one per edge; the first is `http.listen`.
    pub http: Vec<SocketAddr>,
    /// Metrics, health and API.
    pub admin: SocketAddr,
    /// QUIC endpoint of the control node.
    pub cluster: SocketAddr,
    /// Address for publishers that speak RTMPS alone, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rtmps: Option<SocketAddr>,
    /// Address for SRT publishers, unless it is off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub srt: Option<SocketAddr>,
    /// The WebRTC media port, unless it is off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webrtc: Option<SocketAddr>,
}

impl Ports {
    /// The settings to watch and to push, for a person at a terminal.
    #[must_use]
    pub fn guide(&self, demo: bool) -> String {
        let (rtmp, admin) = (self.rtmp, self.admin);
        let http = self.http[0];
        let mut text = format!("Tidewater is running: origin o1, {} .\n\n", self.edges());
        text = text.replace(" .", ".");
        if demo {
            text.push_str(&format!(
                "Test stream in live/demo\n\
                 \x20 page     http://{http}/watch/live/demo\n\
                 \x20 HLS      http://{http}/live/demo.m3u8      (low latency if the player supports it)\n\
                 \x20 FLV      http://{http}/live/demo.flv\n\n"
            ));
        }
        text.push_str(&format!(
            "Publish your own stream\n\
             \x20 ffmpeg   ffmpeg -re -i VIDEO -c:v libx264 -preset veryfast -pix_fmt yuv420p -g 30 -c:a aac -f flv rtmp://{rtmp}/live/me\n\
             \x20 OBS      Stream: Custom, server rtmp://{rtmp}/live, stream key me; Output: keyframe interval 1 s\n"
        ));
        text.extend(self.srt.map(|srt| format!("  SRT      srt://{srt}?streamid=live/me\n")));
        text.extend(self.webrtc.map(|_| format!("  browser  http://{http}/studio/live/me\n")));
        text.push_str(&format!(
            "  watch    http://{http}/watch/live/me\n\nAll rooms  http://{http}/\n"
        ));
        for (number, edge) in self.http.iter().enumerate().skip(1) {
            text.push_str(&format!("Edge e{}    http://{edge}/\n", number + 1));
        }
        // In a clone, the program is not in PATH.
        let program = std::env::args_os().next().unwrap_or_else(|| "tidewater".into());
        let program = program.display();
        text.push_str(&format!(
            "Metrics    http://{admin}/metrics\n\
             List rooms {program} room list{}\n\n\
             Press Ctrl-C to stop.\n",
            if admin.port() == 8081 {
                String::new()
            } else {
                format!(" --set admin.listen={admin}")
            },
        ));
        text
    }

    fn edges(&self) -> String {
        match self.http.len() {
            1 => "edge e1".to_owned(),
            several => format!("edges e1 to e{several}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ports() -> Ports {
        Ports {
            rtmp: "127.0.0.1:1935".parse().unwrap(),
            http: vec!["127.0.0.1:8080".parse().unwrap()],
            admin: "127.0.0.1:8081".parse().unwrap(),
            cluster: "127.0.0.1:7400".parse().unwrap(),
            rtmps: None,
            srt: "127.0.0.1:9000".parse().ok(),
            webrtc: "127.0.0.1:8189".parse().ok(),
        }
    }

    #[test]
    fn ready_line_has_documented_fields() {
        assert_eq!(
            serde_json::to_string(&ports()).unwrap(),
            r#"{"rtmp":"127.0.0.1:1935","http":["127.0.0.1:8080"],"admin":"127.0.0.1:8081","cluster":"127.0.0.1:7400","srt":"127.0.0.1:9000","webrtc":"127.0.0.1:8189"}"#
        );
    }

    #[test]
    fn guide_lists_urls() {
        let text = ports().guide(true);
        for part in [
            "/watch/live/demo",
            "rtmp://127.0.0.1:1935/live/me",
            "stream key me",
            "/studio/live/me",
            "edge e1.",
        ] {
            assert!(text.contains(part), "{part} is not in\n{text}");
        }
        assert!(!ports().guide(false).contains("live/demo"));
    }
}
