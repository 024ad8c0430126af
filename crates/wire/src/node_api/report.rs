//! The report of a room's home, and its conversion to and from the messages of earlier releases.
//!
//! To report something new, add an optional field to [`RoomReport`]. The types of its present fields are frozen, because
//! earlier releases encode them by position.

use serde::{Deserialize, Serialize};

use super::{MAX_ROOMS, NodeRequest, NodeResponse, RoomInfo, RoomState, StreamInfo, Warning};
use crate::contribute::Admission;
use crate::health::{Health, Severity, Uplink};
use crate::version::{V0_1, V0_2, V0_3};
use crate::{Extensible, RoomId};

/// The only warning of ee0f98a, which sends its text without a code.
const KEY_FRAME_INTERVAL: &str = "key_frame_interval";

/// All that the home of a room tells of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomReport {
    /// Its state.
    pub facts: RoomInfo,
    /// Properties of its stream, once there is one.
    pub stream: Option<StreamInfo>,
    /// Advice for the streamer; at most [`super::MAX_WARNINGS`].
    pub warnings: Vec<Warning>,
    /// Age of its newest part at the home, in milliseconds; none unless the stream is live.
    pub lag_ms: Option<u64>,
    /// The key or user that admitted the current push.
    pub admission: Admission,
    /// Quality of the publisher's connection.
    pub uplink: Option<Uplink>,
    /// Its title.
    pub title: Option<String>,
    /// Its current push.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub push: Option<PushReport>,
}

/// A push at its home.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PushReport {
    /// Its session in webhooks.
    pub id: u64,
    /// The names under which others know it.
    pub names: crate::contribute::PushNames,
    /// Bytes of media that this home has received of it.
    pub received_bytes: u64,
    /// Its part in the room.
    pub role: crate::contribute::PushRole,
    /// The other encoder of a pair.
    pub standby: Option<StandbyReport>,
}

/// An encoder that is connected but not on air.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyReport {
    /// The node that it is connected to.
    pub ingest: crate::NodeId,
    /// Its address.
    pub source: std::net::SocketAddr,
    /// Whether it could take over now.
    pub is_ready: bool,
}

/// The fields of a [`RoomReport`] that 0.1.0 and 0.2.0 encode by position.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PositionalReport {
    pub(super) facts: RoomInfo,
    pub(super) stream: Option<StreamInfo>,
    pub(super) warnings: Vec<Warning>,
    pub(super) lag_ms: Option<u64>,
    pub(super) admission: Admission,
}

impl RoomReport {
    /// The status of the stream.
    #[must_use]
    pub fn health(&self) -> Health {
        Health::of(self.facts.state != RoomState::Idle, &self.warnings)
    }

    fn from_facts(facts: RoomInfo) -> Self {
        let warning = |text: &String| Warning {
            code: KEY_FRAME_INTERVAL.to_owned(),
            text: text.clone(),
            severity: Severity::Warning,
        };
        let (warnings, admission) =
            (facts.advice.iter().map(warning).collect(), Admission::default());
        Self {
            facts,
            stream: None,
            warnings,
            lag_ms: None,
            admission,
            uplink: None,
            title: None,
            push: None,
        }
    }

    fn from_positional(report: PositionalReport, uplink: Option<Uplink>) -> Self {
        let PositionalReport { facts, stream, warnings, lag_ms, admission } = report;
        Self { facts, stream, warnings, lag_ms, admission, uplink, title: None, push: None }
    }

    fn into_positional(self) -> (PositionalReport, Option<Uplink>) {
        let Self { facts, stream, warnings, lag_ms, admission, uplink, .. } = self;
        (PositionalReport { facts, stream, warnings, lag_ms, admission }, uplink)
    }
}

impl NodeRequest {
    /// The request for the fullest reports that a home of this wire version has.
    #[must_use]
    pub fn reports(version: u16, rooms: Vec<RoomId>) -> Self {
        match version {
            V0_3.. => Self::RoomReports { rooms },
            V0_2.. => Self::UplinkReports { rooms },
            V0_1.. => Self::Reports { rooms },
            _ => Self::Streams { rooms },
        }
    }

    /// As [`Self::reports`], where only the state and the title are needed: 0.2.0 reports titles separately.
    #[must_use]
    pub fn titles(version: u16, rooms: Vec<RoomId>) -> Self {
        match version {
            V0_2 => Self::TitledRooms { rooms },
            _ => Self::reports(version, rooms),
        }
    }

    /// The response if this is a request for reports, in the form of any release.
    pub fn respond_with_reports(
        &self,
        report: impl Fn(&RoomId) -> Option<RoomReport>,
    ) -> Option<NodeResponse> {
        let (Self::RoomReports { rooms }
        | Self::Rooms { rooms }
        | Self::Streams { rooms }
        | Self::Reports { rooms }
        | Self::TitledRooms { rooms }
        | Self::UplinkReports { rooms }) = self
        else {
            return None;
        };
        if rooms.len() > MAX_ROOMS {
            return Some(NodeResponse::Refused { why: format!("more than {MAX_ROOMS} rooms") });
        }
        let all: Vec<_> = rooms.iter().map(report).collect();
        Some(match self {
            Self::Rooms { .. } => NodeResponse::Rooms { facts: each(all, |it| it.facts) },
            Self::Streams { .. } => {
                NodeResponse::Streams { rooms: each(all, |it| (it.facts, it.stream)) }
            }
            Self::Reports { .. } => {
                NodeResponse::Reports { rooms: each(all, |it| it.into_positional().0) }
            }
            Self::TitledRooms { .. } => {
                let split = |it: Option<RoomReport>| {
                    it.map_or((None, None), |it| (Some(it.facts), it.title))
                };
                NodeResponse::TitledRooms { rooms: all.into_iter().map(split).collect() }
            }
            Self::UplinkReports { .. } => {
                NodeResponse::UplinkReports { rooms: each(all, RoomReport::into_positional) }
            }
            _ => NodeResponse::RoomReports { rooms: each(all, Extensible) },
        })
    }
}

impl NodeResponse {
    /// The reports in a response to [`NodeRequest::reports`] or [`NodeRequest::titles`].
    #[must_use]
    pub fn into_reports(self) -> Option<Vec<Option<RoomReport>>> {
        Some(match self {
            Self::RoomReports { rooms } => each(rooms, |Extensible(report)| report),
            Self::UplinkReports { rooms } => {
                each(rooms, |(report, uplink)| RoomReport::from_positional(report, uplink))
            }
            Self::Reports { rooms } => each(rooms, |it| RoomReport::from_positional(it, None)),
            Self::Streams { rooms } => each(rooms, |(facts, stream)| RoomReport {
                stream,
                ..RoomReport::from_facts(facts)
            }),
            Self::TitledRooms { rooms } => {
                let join = |(facts, title): (Option<_>, _)| {
                    Some(RoomReport {
                        title,
                        warnings: Vec::new(),
                        ..RoomReport::from_facts(facts?)
                    })
                };
                rooms.into_iter().map(join).collect()
            }
            _ => return None,
        })
    }
}

fn each<A, B>(rooms: Vec<Option<A>>, convert: impl Fn(A) -> B) -> Vec<Option<B>> {
    rooms.into_iter().map(|room| room.map(&convert)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::version::{CURRENT, FIRST};

    /// A report of 0.3.0, which every later build must read.
    const GOLDEN: &str = concat!(
        r#"{"facts":{"epoch":9,"state":"Live","ingest":"o2","source":"192.0.2.1:5","encoder":"OBS","#,
        r#""since_unix_ms":7,"advice":"do","viewers":3,"subscribers":1},"stream":{"video":null,"audio":null},"#,
        r#""warnings":[{"code":"c","text":"do","severity":"error"}],"lag_ms":300,"#,
        r#""admission":{"key":5,"user":"u7"},"#,
        r#""uplink":{"rtt_ms":80,"loss_permille":10,"unrecovered":2,"latency_ms":400},"title":"Sale"}"#,
    );

    fn received(json: &str) -> RoomReport {
        let frame = postcard::to_vec(&(22_u8, [Some(json)].as_slice())).unwrap();
        let response: NodeResponse = postcard::from_bytes(&frame).unwrap();
        response.into_reports().unwrap().remove(0).unwrap()
    }

    #[test]
    fn fields_can_be_added_in_both_directions() {
        let report = received(GOLDEN);
        assert_eq!((report.title.as_deref(), report.facts.viewers), (Some("Sale"), 3));
        assert_eq!(received(&GOLDEN.replace(r#""title""#, r#""later":[{"a":1}],"title""#)), report);
        let earlier = received(&GOLDEN.replace(r#","title":"Sale""#, ""));
        assert_eq!(earlier, RoomReport { title: None, ..report });
    }

    #[test]
    fn each_release_gets_the_fields_that_it_knows() {
        let full = received(GOLDEN);
        let rooms = || ["a", "b"].map(|name| RoomId::new("live", name).unwrap()).to_vec();
        let exchange = |request: NodeRequest| {
            let response =
                request.respond_with_reports(|room| (room.name() == "a").then(|| full.clone()));
            let frame = postcard::to_vec(&response.unwrap()).unwrap();
            let mut reports =
                postcard::from_bytes::<NodeResponse>(&frame).unwrap().into_reports().unwrap();
            assert_eq!(reports.pop(), Some(None));
            reports.pop().flatten().unwrap()
        };
        let of = |version| exchange(NodeRequest::reports(version, rooms()));
        assert_eq!(of(CURRENT), full);
        assert_eq!(of(V0_2), RoomReport { title: None, ..full.clone() });
        assert_eq!(of(V0_1), RoomReport { title: None, uplink: None, ..full.clone() });
        let first = of(FIRST);
        assert_eq!((&first.facts, &first.stream), (&full.facts, &full.stream));
        assert_eq!(
            (&*first.warnings[0].code, &*first.warnings[0].text),
            (KEY_FRAME_INTERVAL, "do")
        );
        for version in [V0_2, CURRENT] {
            assert_eq!(exchange(NodeRequest::titles(version, rooms())).title, full.title);
        }
    }
}
