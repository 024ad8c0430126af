//! The admission decision. Pure: time is an argument.
//!
//! In: samples of each resource, and requests for new [`Work`]. Out: a [`Verdict`] for each request, the resources
//! that are short, and the share of the work to shed.

mod connections;
pub(crate) mod cpu;
pub(crate) mod files;
pub(crate) mod memory;
mod speed;

use std::time::Duration;

use self::cpu::Cpu;
use self::files::{FileLimits, Files};
use self::memory::Memory;

/// Longest time for which new work waits for a verdict. Encoders and players wait at least 5 s for a response.
pub(crate) const MAX_WAIT: Duration = Duration::from_secs(3);
/// Time after a refusal for which its resource is reported as short.
const SHORT_AFTER_REFUSAL: Duration = Duration::from_secs(5);
/// Time after a room was shed in which no push is admitted: its encoder reconnects at once.
const NO_PUSHES_AFTER_SHED: Duration = Duration::from_secs(10);

/// A resource that a process can run out of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource {
    /// CPU time.
    Cpu,
    /// Memory.
    Memory,
    /// File descriptors.
    Files,
}

impl Resource {
    /// All resources, in the order of their discriminants.
    pub const ALL: [Self; 3] = [Self::Cpu, Self::Memory, Self::Files];

    /// The value of the label `resource`.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::Memory => "memory",
            Self::Files => "files",
        }
    }
}

impl std::fmt::Display for Resource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Cpu => "CPU",
            Self::Memory => "memory",
            Self::Files => "file descriptors",
        })
    }
}

/// A kind of new work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// A push to a room that has no stream.
    Push,
    /// A room that an edge does not receive yet.
    Room,
    /// A viewer's session.
    Viewer,
}

impl Work {
    pub(crate) const ALL: [Self; 3] = [Self::Push, Self::Room, Self::Viewer];

    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Push => "push",
            Self::Room => "room",
            Self::Viewer => "viewer",
        }
    }
}

/// The decision on one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Admit,
    /// Not known yet: ask again after the next sample.
    Wait,
    Refuse,
}

/// An order to shed work.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Excess {
    pub(crate) resource: Resource,
    /// Share of the work, between 0 and 1.
    pub(crate) share: f64,
    /// Whether only recently admitted work may be shed.
    pub(crate) is_recent_only: bool,
}

/// State of all resources.
#[derive(Debug)]
pub(crate) struct Policy {
    pub(crate) cpu: Cpu,
    pub(crate) memory: Memory,
    pub(crate) files: Files,
    /// Time of the last refusal, by resource.
    refused: [Option<Duration>; 3],
    /// Time and cause of the last shedding of a room.
    shed: Option<(Duration, Resource)>,
}

impl Policy {
    pub(crate) fn new(files: FileLimits) -> Self {
        let (cpu, memory) = (Cpu::default(), Memory::default());
        Self { cpu, memory, files: Files::new(files), refused: [None; 3], shed: None }
    }

    /// Decides on `work`, and charges for it if it is admitted. `Ok(false)` is [`Verdict::Wait`].
    ///
    /// # Errors
    /// The resource that is short.
    pub(crate) fn admit(
        &mut self,
        now: Duration,
        work: Work,
        may_wait: bool,
    ) -> Result<bool, Resource> {
        if let Some((at, resource)) = self.shed
            && work == Work::Push
            && now < at + NO_PUSHES_AFTER_SHED
        {
            self.refused[resource as usize] = Some(now);
            return Err(resource);
        }
        // CPU comes last, because its verdict counts the work.
        for resource in [Resource::Files, Resource::Memory, Resource::Cpu] {
            let verdict = match resource {
                Resource::Files => self.files.verdict(),
                Resource::Memory => self.memory.verdict(work, may_wait),
                Resource::Cpu => self.cpu.take(work, may_wait),
            };
            match verdict {
                Verdict::Admit => {}
                Verdict::Wait => return Ok(false),
                Verdict::Refuse => {
                    self.refused[resource as usize] = Some(now);
                    return Err(resource);
                }
            }
        }
        self.memory.reserve(work);
        Ok(true)
    }

    /// Admitted work has begun, or has failed and costs nothing.
    pub(crate) fn settle(&mut self, work: Work, has_begun: bool) {
        self.memory.settle(work, has_begun);
        self.cpu.settle(work, has_begun);
    }

    /// A room was shed for `resource`.
    pub(crate) fn note_shed_room(&mut self, now: Duration, resource: Resource) {
        self.shed = Some((now, resource));
    }

    /// Whether new work should go to other nodes for lack of `resource`.
    pub(crate) fn is_short(&self, now: Duration, resource: Resource) -> bool {
        let refused = self.refused[resource as usize];
        refused.is_some_and(|at| now < at + SHORT_AFTER_REFUSAL)
            || match resource {
                Resource::Cpu => self.cpu.is_overloaded(),
                Resource::Memory => self.memory.is_short(),
                Resource::Files => self.files.verdict() == Verdict::Refuse,
            }
    }

    /// The work to shed now.
    pub(crate) fn excess(&mut self, now: Duration) -> Option<Excess> {
        self.memory.excess(now).or_else(|| self.cpu.excess(now))
    }
}

#[cfg(test)]
mod tests;
