//! Connects the machine for calls to the servers and the program.

use std::time::Instant;

use amf::Value;
use model::ObjectName;
use session::RequestId;
use session::client::calls::Output;
use tokio::sync::oneshot;

use super::Driver;
use crate::Error;
use crate::multi::MultiEvent;
use crate::multi::machine::Machine;
use crate::multi::server::{Caller, ServerCommand};

/// Marks the requests of numbered calls: any connection can carry their response.
const NUMBERED: u64 = 1 << 63;

pub(in crate::multi) type Responder = oneshot::Sender<Result<Value, Error>>;

impl Driver {
    pub(in crate::multi) fn call(
        &mut self,
        method: &str,
        args: Vec<Value>,
        responder: Responder,
    ) -> Result<(), Error> {
        self.machine.as_ref().ok_or(Error::Disconnected)?;
        let number = self.calls.call(method, args, Instant::now())?;
        self.responders.insert(number, responder);
        Ok(())
    }

    /// Calls a method of the primary itself. The call is never repeated.
    pub(in crate::multi) fn call_edge(
        &mut self,
        method: String,
        args: Vec<Value>,
        responder: Responder,
    ) -> Result<(), Error> {
        let machine = self.machine.as_mut().ok_or(Error::Disconnected)?;
        let server = machine.primary().ok_or(Error::Disconnected)?;
        let object = args.first().and_then(Value::as_str).map(ObjectName::new);
        if let ("selvage.lock" | "selvage.unlock", Some(Ok(object))) = (method.as_str(), object) {
            machine.count_lock(&object, Instant::now());
        }
        let caller = Caller::Program(responder);
        self.ask(
            server,
            ServerCommand::Call {
                caller,
                method,
                args,
            },
        );
        Ok(())
    }

    /// Answers a numbered call of the script. Returns the answer to any other call.
    pub(in crate::multi) fn answer(
        &mut self,
        request: RequestId,
        answer: Result<Value, String>,
    ) -> Result<Option<Result<Value, String>>, Error> {
        if request.0 & NUMBERED == 0 {
            return Ok(Some(answer));
        }
        self.calls
            .answer(request.0 & !NUMBERED, answer, Instant::now())?;
        Ok(None)
    }

    pub(super) fn handle_call(
        &mut self,
        server: usize,
        request: Option<RequestId>,
        name: String,
        args: Vec<Value>,
    ) {
        if let Some(call) = self.calls.handle_call(server, &name, args, Instant::now()) {
            self.notify(MultiEvent::Call {
                server,
                request: call.ask.map(|ask| RequestId(ask | NUMBERED)).or(request),
                name,
                args: call.args,
            });
        }
    }

    pub(super) fn act_on_calls(&mut self) {
        let primary = self.machine.as_ref().and_then(Machine::resumed_primary);
        self.calls.set_primary(primary, Instant::now());
        if self.machine.as_ref().is_none_or(Machine::is_over) {
            self.calls.close();
        }
        while let Some(output) = self.calls.poll_output() {
            match output {
                Output::Send {
                    server,
                    request,
                    method,
                    args,
                } => {
                    self.ask(
                        server,
                        ServerCommand::Call {
                            caller: Caller::Script(request),
                            method,
                            args,
                        },
                    );
                }
                Output::Settle(number, response) => {
                    if let Some(responder) = self.responders.remove(&number) {
                        // The caller may have given up.
                        let _ = responder.send(response.map_err(Error::CallFailed));
                    }
                }
                Output::Status(server, status) => {
                    self.notify(MultiEvent::NetStatus { server, status });
                }
            }
        }
    }
}
