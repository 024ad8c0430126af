//! Preflight checks of `check-config`: missing files, certificates that do not match, conflicting addresses.
//!
//! In: a valid configuration. Out: its problems on this machine, each with the place of the value. Reads files and
//! resolves names; starts nothing.

use std::{
    fs::File,
    io::Read as _,
    net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs as _},
    path::Path,
};

use auth::{Keyring, Requirements, Trust};
use chat::home::{ListError, read_list};
use media::slate::{self, Slate};
use wire::IdentityFiles;

use super::{Config, Problem, Role, types::host_port};

impl Config {
    /// Problems that would keep this node from working although the configuration is valid.
    #[must_use]
    pub fn preflight(&self) -> Vec<Problem> {
        let mut problems = self.unreadable_files();
        if problems.is_empty() {
            problems.extend(self.identity_problem());
            if self.reads("room.slate") {
                problems.extend(self.slate().err());
            }
            if self.reads("pages.logo") {
                problems.extend(self.logo().err());
            }
            if self.reads("analytics.mmdb") {
                let why = self.analytics.locator().err();
                problems.extend(why.map(|why| self.problem("analytics.mmdb", why)));
            }
        }
        problems.extend(self.filter_problem());
        problems.extend(self.jwks_problem());
        problems.extend(self.conflicts());
        problems
    }

    /// The problems of [`Self::preflight`] that are found without reading a file.
    #[must_use]
    pub fn conflicts(&self) -> Vec<Problem> {
        self.shared_ports().into_iter().chain(self.advertise_conflict()).collect()
    }

    /// Keys of `auth.jwks` that are too short to be used. The node starts without them.
    #[must_use]
    pub fn ignored_keys(&self) -> Vec<Problem> {
        let json = self.auth.jwks.as_ref().and_then(|file| std::fs::read(file).ok());
        let short = Keyring::short_keys(&json.unwrap_or_default());
        short.iter().map(|key| self.problem("auth.jwks", key.to_string())).collect()
    }

    /// Whether this node uses the file of a key. All nodes may share a configuration without sharing its files.
    fn reads(&self, key: &str) -> bool {
        match key {
            // The file of an automatic certificate is created at the start.
            _ if !self.is_set(key) => false,
            "acme.ca" => self.has(Role::Control),
            "room.slate" | "room.filter" | "forward.ca" => self.has(Role::Origin),
            "http.tls.cert" | "http.tls.key" | "analytics.mmdb" | "pages.logo" => {
                self.has(Role::Edge)
            }
            "rtmp.tls.cert" | "rtmp.tls.key" => self.serves_rtmp(),
            "events.ca" | "export.clickhouse.ca" => match &self.events.node {
                Some(node) => self.node.id.as_ref().is_none_or(|id| id == node),
                None => self.has(Role::Control),
            },
            "auth.jwks_ca" => self.auth.jwks_url.is_some(),
            "hooks.ca" => self.hooks.is_on(),
            _ => true,
        }
    }

    /// Whether this node has an RTMP listener.
    #[must_use]
    pub fn serves_rtmp(&self) -> bool {
        self.has(Role::Origin) || self.has(Role::Edge) && self.rtmp.play
    }

    /// The files that this node reads, by key.
    pub fn files(&self) -> impl Iterator<Item = (&'static str, &Path)> {
        let files = self.entries().into_iter().filter_map(|entry| Some((entry.key, entry.file?)));
        files.filter(|(key, _)| self.reads(key))
    }

    /// The files of this node's identity, if they are set.
    #[must_use]
    pub fn identity_files(&self) -> Option<IdentityFiles> {
        let cluster = &self.cluster;
        let (ca, cert, key) = (cluster.ca.clone()?, cluster.cert.clone()?, cluster.key.clone()?);
        Some(IdentityFiles { ca, cert, key, renewed: Some(self.node.data.join("renewed.pem")) })
    }

    /// Whether this node responds to the challenges of an ACME CA, and where.
    #[must_use]
    pub fn challenge_listener(&self) -> Option<SocketAddr> {
        let is_public = self.has(Role::Origin) || self.has(Role::Edge);
        self.acme.listen.filter(|_| is_public && !self.acme.domains.is_empty())
    }

    /// The address of this node's WebRTC port, if it has one.
    #[must_use]
    pub fn webrtc_listener(&self) -> Option<SocketAddr> {
        self.webrtc.listen.filter(|_| self.has(Role::Origin) || self.has(Role::Edge))
    }

    /// The address of this node's listener for the tools of nginx-rtmp and SRS, if it has one.
    #[must_use]
    pub fn compat_listener(&self) -> Option<SocketAddr> {
        self.compat.listen.filter(|_| self.has(Role::Control))
    }

    /// The sum of the connection limits of this node's listeners.
    #[must_use]
    pub fn max_connections(&self) -> u64 {
        u64::from(self.has(Role::Edge)) * u64::from(*self.http.max_connections)
            + u64::from(self.serves_rtmp()) * u64::from(*self.rtmp.max_connections)
    }

    fn unreadable_files(&self) -> Vec<Problem> {
        let unreadable = self.files().filter_map(|(key, file)| {
            let error = File::open(file).err()?;
            Some(self.problem(key, format!("cannot be read: {}: {error}", file.display())))
        });
        unreadable.collect()
    }

    /// Checks that certificate, key and CA belong together and to this node.
    fn identity_problem(&self) -> Option<Problem> {
        // A node with the CA's key renews its certificate at the start.
        let renews = |files: &IdentityFiles| self.cluster.ca_key.is_some() && files.has_expired();
        let files = self.identity_files().filter(|files| !renews(files))?;
        let error = files.load(self.node.id.as_ref()?).err()?;
        Some(self.problem("cluster.cert", format!("cannot be used: {error}")))
    }

    /// Reads the picture of `room.slate`.
    ///
    /// # Errors
    /// If the file cannot be used.
    pub fn slate(&self) -> Result<Option<Slate>, Problem> {
        let Some(path) = &self.room.slate else { return Ok(None) };
        let read = || {
            let mut file = Vec::new();
            File::open(path)?.take(slate::MAX_FILE_BYTES as u64 + 1).read_to_end(&mut file)?;
            anyhow::Ok(Slate::from_flv(&file)?)
        };
        read().map(Some).map_err(|error| {
            let remedy = "ffmpeg -i PICTURE -frames:v 1 -vf scale=-2:720 -pix_fmt yuv420p -c:v libx264 slate.flv";
            self.problem(
                "room.slate",
                format!("{}: {error}; create the file with {remedy}", path.display()),
            )
        })
    }

    /// Checks that the word list can be used.
    fn filter_problem(&self) -> Option<Problem> {
        let file = self.room.filter.as_ref().filter(|_| self.has(Role::Origin))?;
        match read_list(file).err()? {
            // Reported with the other files.
            ListError::Read(_) => None,
            error => Some(self.problem("room.filter", format!("{} {error}", file.display()))),
        }
    }

    /// Checks that the keys of a token issuer can be used.
    fn jwks_problem(&self) -> Option<Problem> {
        let file = self.auth.jwks.as_ref()?;
        let json = std::fs::read(file).ok()?;
        let error = Keyring::new(Requirements::default()).replace(&json, Trust::All).err()?;
        Some(self.problem("auth.jwks", format!("{}: {error}", file.display())))
    }

    /// The TCP listeners of this node with a fixed port, by key.
    pub fn listeners(&self) -> impl Iterator<Item = (&'static str, SocketAddr)> {
        let admin = match host_port(&self.admin.listen) {
            Ok(("localhost", port)) => Some((Ipv4Addr::LOCALHOST, port).into()),
            Ok((host, port)) => host.parse().ok().map(|ip: IpAddr| (ip, port).into()),
            Err(_) => None,
        };
        let signs = self.cluster.ca_key.is_some();
        let serves_rtmp = self.serves_rtmp();
        let listeners = [
            ("cluster.listen", signs.then_some(*self.cluster.listen)),
            ("rtmp.listen", serves_rtmp.then_some(*self.rtmp.listen)),
            ("rtmp.tls.listen", self.rtmp.tls_listen.filter(|_| serves_rtmp)),
            ("http.listen", self.has(Role::Edge).then_some(*self.http.listen)),
            ("webrtc.listen", self.webrtc_listener().filter(|_| self.webrtc.tcp)),
            ("acme.listen", self.challenge_listener()),
            ("admin.listen", admin),
            ("api.listen", *self.api.listen),
            ("compat.listen", self.compat_listener()),
        ];
        listeners
            .into_iter()
            .filter_map(|(key, listen)| Some((key, listen.filter(|it| it.port() != 0)?)))
    }

    /// Finds listeners on the TCP port of another one: the second could not start.
    fn shared_ports(&self) -> Vec<Problem> {
        let (mut taken, mut found) = (Vec::<(&str, SocketAddr)>::new(), Vec::new());
        for (key, listen) in self.listeners() {
            let is_same = |(_, other): &&(&str, SocketAddr)| {
                let (one, two) = (listen.ip(), other.ip());
                listen.port() == other.port()
                    && (one == two || one.is_unspecified() || two.is_unspecified())
            };
            if let Some((other, _)) = taken.iter().find(is_same) {
                let what =
                    format!("is {listen}, but {other} already uses that port; choose another");
                found.push(self.problem(key, what));
            }
            taken.push((key, listen));
        }
        found
    }

    /// Checks that this node's own address is the one in the list of control nodes, as far as names resolve here.
    fn advertise_conflict(&self) -> Option<Problem> {
        let (id, advertise) = (self.node.id.as_ref()?, self.cluster.advertise.as_ref()?);
        let listed = self.cluster.control.iter().find(|node| node.id == *id)?;
        let resolve = |name: &str| name.to_socket_addrs().map(Iterator::collect::<Vec<_>>);
        if !self.has(Role::Control) || listed.address == **advertise {
            return None;
        }
        let (one, other) = (resolve(advertise).ok()?, resolve(&listed.address).ok()?);
        let is_same = one.iter().any(|address: &SocketAddr| other.contains(address));
        let what =
            format!("is {}, but cluster.control lists {id} at {}", **advertise, listed.address);
        (!is_same).then(|| self.problem("cluster.advertise", what))
    }
}
