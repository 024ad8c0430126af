//! The URLs of each kind of event.

use std::sync::Arc;

use base::Scope;
use transport::outbound::{Error, Outbound};

use crate::client::Client;
use crate::{Config, Event, Kind, Target};

/// A URL for one kind of event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    /// The kind.
    pub kind: Kind,
    /// The clients whose events it receives.
    pub scope: Scope,
    /// The URL.
    pub url: Target,
    /// Whether a form is sent as the query of a GET request.
    pub is_get: bool,
}

pub(crate) struct Endpoint {
    pub(crate) kind: Kind,
    pub(crate) scope: Scope,
    pub(crate) client: Client,
    /// The index of its scheme, host and port among those of all endpoints.
    pub(crate) server: usize,
    /// Whether it is [`Config::url`].
    pub(crate) is_default: bool,
}

pub(crate) struct Endpoints(Vec<Arc<Endpoint>>);

impl Endpoints {
    pub(crate) fn new(config: &Config, routes: &[Route]) -> Result<Self, Error> {
        let url = Some(&config.url).filter(|url| !url.is_empty()).map(|url| Target::parse(url));
        let url = url.transpose()?;
        let defaults = config.kinds.iter().filter_map(|kind| {
            Some(Route { kind: *kind, scope: Scope::default(), url: url.clone()?, is_get: false })
        });
        let routes = routes.iter().map(|route| (route.clone(), false));
        let (mut servers, mut endpoints) = (Vec::<(String, Client)>::new(), Vec::new());
        for (route, is_default) in routes.chain(defaults.map(|route| (route, true))) {
            let Route { kind, scope, url, is_get } = route;
            let known = servers.iter().position(|(origin, _)| origin == url.origin());
            let server = known.unwrap_or(servers.len());
            if known.is_none() {
                let outbound = Outbound::new(config.allow_private, config.ca.clone());
                servers.push((url.origin().to_owned(), Client::new(&url, outbound)?));
            }
            let client = servers[server].1.at(&url, is_get)?;
            endpoints.push(Arc::new(Endpoint { kind, scope, client, server, is_default }));
        }
        Ok(Self(endpoints))
    }

    pub(crate) fn servers(&self) -> usize {
        self.all().map(|endpoint| endpoint.server + 1).max().unwrap_or(0)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Arc<Endpoint>> {
        self.0.iter()
    }

    /// The routes that cover an event, or else the default URL.
    pub(crate) fn of<'a>(&'a self, event: &Event) -> std::vec::IntoIter<&'a Arc<Endpoint>> {
        let covers = |it: &&Arc<Endpoint>| {
            it.kind == event.kind && it.scope.covers(&event.app, event.protocol)
        };
        let mut found = Vec::from_iter(self.all().filter(covers));
        if found.len() > 1 {
            found.retain(|endpoint| !endpoint.is_default);
        }
        found.into_iter()
    }
}
