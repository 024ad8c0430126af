//! Address of the database, and connections to it.
//!
//! In: a URL as libpq takes it, with one host or several. Out: a connection to the first address that takes writes.
//! Each address has the URL's `connect_timeout` for itself, so a silent one delays the next by that much and no
//! more.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use rand::seq::SliceRandom as _;
use tokio::net::lookup_host;
use tokio::time::timeout;
use tokio_postgres::config::{ChannelBinding, Host, LoadBalanceHosts, SslMode, TargetSessionAttrs};
use tokio_postgres::{CancelToken, Client, Config, NoTls};
use tokio_util::task::AbortOnDropHandle;

use super::conninfo::ConnInfo;
use super::tls::Tls;
use super::{STATEMENT_TIMEOUT, chain, migration};
use crate::Error;

/// Time for one address, unless the URL has a `connect_timeout`.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Most addresses tried in one round; further ones are left out.
const MAX_ADDRESSES: usize = 32;
/// PostgreSQL's port.
const DEFAULT_PORT: u16 = 5432;

/// Address of the database.
#[derive(Clone)]
pub struct Server {
    config: Config,
    tls: Option<Tls>,
}

/// A connection and the task that drives it.
pub(crate) type Connection = (Client, AbortOnDropHandle<()>);

impl Server {
    /// Reads `postgres://user:password@host/database?…` as libpq does; `ca` is the file with the
    /// certificate that the server's is signed with, for connections that are encrypted. Without it that is
    /// `sslrootcert`, or what the system trusts.
    ///
    /// # Errors
    /// [`Error::Url`] or [`Error::Authority`] name what is wrong, without the password.
    pub fn new(url: &str, ca: Option<&Path>) -> Result<Self, Error> {
        let ConnInfo { url, root } = ConnInfo::read(url).map_err(Error::Url)?;
        let mut config: Config =
            url.parse().map_err(|error: tokio_postgres::Error| Error::Url(chain(&error)))?;
        let (hosts, addresses) = (config.get_hosts().len(), config.get_hostaddrs().len());
        let count = hosts.max(addresses);
        if count == 0 {
            return Err(Error::Url("no host is specified".to_owned()));
        }
        if hosts != 0 && addresses != 0 && hosts != addresses {
            let why = format!("{hosts} hosts and {addresses} hostaddrs; specify one for each host");
            return Err(Error::Url(why));
        }
        if !matches!(config.get_ports().len(), 0 | 1) && config.get_ports().len() != count {
            return Err(Error::Url("specify one port, or one for each host".to_owned()));
        }
        let ca = ca.or(root.as_deref());
        // A CA that is named is there to be used.
        if ca.is_some() && config.get_ssl_mode() == SslMode::Prefer {
            config.ssl_mode(SslMode::Require);
        }
        let is_encrypted = config.get_ssl_mode() == SslMode::Require;
        if !is_encrypted && config.get_channel_binding() == ChannelBinding::Require {
            return Err(Error::Url("channel_binding=require needs sslmode=require".to_owned()));
        }
        let tls = is_encrypted.then(|| Tls::new(ca)).transpose()?;
        Ok(Self { config, tls })
    }

    /// Connects to the first address that answers in time and takes writes, and migrates it.
    pub(crate) async fn connect(&self) -> Result<Connection, String> {
        let mut failures = Vec::new();
        let mut tried = 0;
        for at in self.order() {
            let (host, addresses) = match self.resolve(at).await {
                Ok(found) => found,
                Err(why) => {
                    failures.push(why);
                    continue;
                }
            };
            for address in addresses {
                if tried == MAX_ADDRESSES {
                    break;
                }
                tried += 1;
                let place = address.map_or_else(|| host_name(host.as_ref()), |ip| ip.to_string());
                match self.connect_one(&self.single(at, host.as_ref(), address)).await {
                    Ok(connection) => return Ok(connection),
                    Err(why) => failures.push(format!("{place}: {why}")),
                }
            }
        }
        Err(failures.join("; "))
    }

    /// Ends a query that is no longer waited for. The server stops it; its connection is not used again.
    pub(super) async fn cancel(&self, query: CancelToken) {
        let cancelling = async {
            match &self.tls {
                Some(tls) => query.cancel_query(tls.clone()).await,
                None => query.cancel_query(NoTls).await,
            }
        };
        if let Ok(Err(error)) = timeout(self.connect_timeout(), cancelling).await {
            tracing::debug!(error = chain(&error), "cannot cancel a query");
        }
    }

    fn connect_timeout(&self) -> Duration {
        self.config.get_connect_timeout().copied().unwrap_or(CONNECT_TIMEOUT)
    }

    /// The hosts in the order in which they are tried.
    fn order(&self) -> Vec<usize> {
        let count = self.config.get_hosts().len().max(self.config.get_hostaddrs().len());
        let mut order: Vec<_> = (0..count).collect();
        if self.config.get_load_balance_hosts() == LoadBalanceHosts::Random {
            order.shuffle(&mut rand::rng());
        }
        order
    }

    /// The addresses of a host; a socket in the file system has none.
    async fn resolve(&self, at: usize) -> Result<(Option<Host>, Vec<Option<IpAddr>>), String> {
        let host = self.config.get_hosts().get(at).cloned();
        if let Some(address) = self.config.get_hostaddrs().get(at) {
            return Ok((host, vec![Some(*address)]));
        }
        let Some(Host::Tcp(name)) = &host else { return Ok((host, vec![None])) };
        let found = match timeout(self.connect_timeout(), lookup_host((name.as_str(), 0))).await {
            Ok(Ok(found)) => found.map(|address| Some(address.ip())).collect::<Vec<_>>(),
            Ok(Err(error)) => return Err(format!("{name}: {error}")),
            Err(_) => return Err(format!("{name}: name resolution timed out")),
        };
        Ok((host, found))
    }

    /// The configuration for one address alone.
    fn single(&self, at: usize, host: Option<&Host>, address: Option<IpAddr>) -> Config {
        let all = &self.config;
        let mut one = Config::new();
        match host {
            Some(Host::Tcp(name)) => one.host(name),
            Some(Host::Unix(path)) => one.host_path(path),
            None => &mut one,
        };
        if let Some(address) = address {
            one.hostaddr(address);
        }
        let ports = all.get_ports();
        one.port(ports.get(at).or(ports.first()).copied().unwrap_or(DEFAULT_PORT));
        if let Some(user) = all.get_user() {
            one.user(user);
        }
        if let Some(password) = all.get_password() {
            one.password(password);
        }
        if let Some(database) = all.get_dbname() {
            one.dbname(database);
        }
        if let Some(options) = all.get_options() {
            one.options(options);
        }
        one.application_name(all.get_application_name().unwrap_or("tidewater"))
            .ssl_mode(all.get_ssl_mode())
            .ssl_negotiation(all.get_ssl_negotiation())
            .channel_binding(all.get_channel_binding())
            // A standby answers, and can keep nothing.
            .target_session_attrs(TargetSessionAttrs::ReadWrite)
            .tcp_user_timeout(all.get_tcp_user_timeout().copied().unwrap_or(STATEMENT_TIMEOUT))
            .keepalives(all.get_keepalives())
            .keepalives_idle(all.get_keepalives_idle());
        if let Some(interval) = all.get_keepalives_interval() {
            one.keepalives_interval(interval);
        }
        if let Some(retries) = all.get_keepalives_retries() {
            one.keepalives_retries(retries);
        }
        one
    }

    async fn connect_one(&self, config: &Config) -> Result<Connection, String> {
        let connect_timeout = self.connect_timeout();
        let connecting = async {
            Ok(match &self.tls {
                Some(tls) => {
                    let (client, connection) = config.connect(tls.clone()).await?;
                    (client, tokio::spawn(async move { end(connection.await) }))
                }
                None => {
                    let (client, connection) = config.connect(NoTls).await?;
                    (client, tokio::spawn(async move { end(connection.await) }))
                }
            })
        };
        let connected = timeout(connect_timeout, connecting).await;
        let connected = connected.map_err(|_| format!("no response within {connect_timeout:?}"))?;
        let (client, driver) = connected.map_err(|error: tokio_postgres::Error| chain(&error))?;
        let driver = AbortOnDropHandle::new(driver);
        migration::run(&client).await?;
        Ok((client, driver))
    }
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server").field("hosts", &self.config.get_hosts()).finish_non_exhaustive()
    }
}

fn host_name(host: Option<&Host>) -> String {
    match host {
        Some(Host::Tcp(name)) => name.clone(),
        Some(Host::Unix(path)) => path.display().to_string(),
        None => String::new(),
    }
}

fn end(ended: Result<(), tokio_postgres::Error>) {
    if let Err(error) = ended {
        tracing::debug!(error = chain(&error), "connection to PostgreSQL ended");
    }
}
