//! Opens a connection: dials, falls back if UDP is blocked, and waits for the answer to `connect`.

use std::collections::VecDeque;
use std::hash::{BuildHasher as _, RandomState};
use std::pin::Pin;
use std::time::Instant;

use amf::Value;
use session::ClientSession;
use session::client::Event;

use super::datagrams::Datagrams;
use super::rejoin::Servers;
use super::wire::Wire;
use super::{Connection, FellBack, UdpOptions, dial};
use crate::traces::Traces;
use crate::{Error, Fallback, Options, Target, Transport, UrlError};

impl Connection {
    /// Connects to the target and waits until `connect` is accepted. If UDP is blocked, it falls
    /// back as [`Options::fallback`] says; see [`Self::fell_back`]. If the server cannot be
    /// reached, it tries [`Options::others`], and falls back from UDP at the last of them only.
    ///
    /// # Errors
    /// The step that failed, at the last server.
    pub async fn open(target: &Target, options: &Options) -> Result<Self, Error> {
        Self::open_with(target, options, UdpOptions::default()).await
    }

    /// As [`Self::open`], with these settings if it is by RTMFP.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub async fn open_with(
        target: &Target,
        options: &Options,
        own: impl Into<UdpOptions>,
    ) -> Result<Self, Error> {
        let own = own.into();
        if target.is_without_server() {
            return Err(UrlError::NoHost.into());
        }
        if options.others.is_empty() {
            return Self::open_one(target, options, own).await;
        }
        let targets: Vec<_> = [target].into_iter().chain(&options.others).collect();
        let only = options.clone().with_fallback(Fallback::Never);
        let last = targets.len() - 1;
        for (at, target) in targets.iter().enumerate() {
            let options = if at == last { options } else { &only };
            match Self::open_one(target, options, own).await {
                Ok(mut connection) => {
                    connection.servers = connection.near_id().map(|_| {
                        let targets = targets.into_iter().cloned().collect();
                        Box::new(Servers::new(targets, options.clone(), at))
                    });
                    return Ok(connection);
                }
                Err(error) if at == last => return Err(error),
                Err(_) => {}
            }
        }
        Err(Error::Disconnected)
    }

    // Boxed: the body of an `async fn` is compiled again in each crate that awaits it.
    fn open_one<'a>(
        target: &'a Target,
        options: &'a Options,
        own: UdpOptions,
    ) -> Pin<Box<dyn Future<Output = Result<Self, Error>> + Send + 'a>> {
        Box::pin(async move {
            if target.scheme.without_datagrams().is_none() {
                let io = dial::dial(target, options).await?;
                return Self::over(io, target, options).await;
            }
            let addrs = dial::resolve(target).await?;
            let error = match Datagrams::open(target, &addrs, options, own).await {
                Ok(datagrams) => {
                    let wire = Wire::Flows(Box::new(datagrams));
                    return Self::begin(wire, target, options).await;
                }
                Err(error) => error,
            };
            let Some(to) = options.fallback_of(target) else {
                return Err(error);
            };
            let io = dial::dial(&to, options).await?;
            let mut connection = Self::over(io, &to, options).await?;
            let why = error.to_string();
            connection.fell_back = Some(Box::new(FellBack { to, why }));
            Ok(connection)
        })
    }

    /// As [`Self::open`], over an open byte stream. The target only supplies the parameters of
    /// `connect`.
    ///
    /// # Errors
    /// The step that failed.
    pub async fn over(
        io: Box<dyn Transport>,
        target: &Target,
        options: &Options,
    ) -> Result<Self, Error> {
        // The seed fills the random part of the handshake, which protects nothing.
        let seed = RandomState::new().hash_one(target.host.as_str());
        Self::begin(Wire::chunks(io, seed), target, options).await
    }

    /// Without a server, for peers that are found on the local network. Its session is over from the beginning.
    pub(crate) fn without_server(
        target: &Target,
        options: &Options,
        own: UdpOptions,
    ) -> Result<Self, Error> {
        let datagrams = Datagrams::without_server(options, own).map_err(Error::Io)?;
        let wire = Wire::Flows(Box::new(datagrams));
        let mut connection = Self::new(wire, target, options)?;
        connection.session.close();
        while connection.session.poll_output().is_some() {}
        Ok(connection)
    }

    fn new(wire: Wire, target: &Target, options: &Options) -> Result<Self, Error> {
        let session = ClientSession::new(&options.setup_for(target), Instant::now())?;
        Ok(Self {
            wire,
            scheme: target.scheme,
            fell_back: None,
            session,
            events: VecDeque::new(),
            end: None,
            welcome: None,
            pongs: 0,
            heard: Instant::now(),
            patience: options.patience,
            encoder_manners: options.encoder_manners,
            servers: None,
            traces: Traces::new(options.tracer.clone(), target.host.clone()),
        })
    }

    async fn begin(wire: Wire, target: &Target, options: &Options) -> Result<Self, Error> {
        let mut connection = Self::new(wire, target, options)?;
        let welcome = connection
            .wait("connect", |event| {
                if let Event::Rejected(rejection) = event {
                    return Some(Err(Error::Rejected(rejection.clone())));
                }
                let Event::Connected(welcome) = event else {
                    return None;
                };
                Some(Ok(welcome.clone()))
            })
            .await??;
        connection.traces.welcome(&welcome);
        connection.welcome = Some(welcome);
        connection.wire.set_chunk_size(options.chunk_size);
        connection.report()?;
        Ok(connection)
    }

    /// Reports our addresses, which completes the handshake (RFC 7425 §5.3.3).
    pub(super) fn report(&mut self) -> Result<(), session::client::Error> {
        if let Wire::Flows(datagrams) = &mut self.wire {
            let reported = datagrams.reported().into_iter().map(Value::from);
            self.session.notify("setPeerInfo", reported)?;
        }
        Ok(())
    }
}
