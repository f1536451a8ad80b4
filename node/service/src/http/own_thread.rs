//! Serves a port on a thread that runs no state machine, so that a long step delays none of its connections.

use std::io;

use tokio::net::TcpListener;
use tokio::runtime::Builder;
use tokio::sync::oneshot;

use super::HttpServer;
use crate::host::run_blocking;
use crate::net::Acceptor;

/// The stack of a thread that parses requests or schemas. Their limits bound the recursion, and this leaves room for an
/// unoptimized build.
pub const STACK_BYTES: usize = 32 * 1024 * 1024;

impl HttpServer {
    /// Serves a non-blocking listener until the future is dropped, which also closes its connections. `name` is its
    /// name in the log. With `has_http2`, it also serves clients of HTTP/2, and the port must have no probes.
    ///
    /// The thread is a blocking thread of the caller's runtime, and has the stack size of those.
    ///
    /// # Errors
    ///
    /// Fails at once if the process lacks the files for another runtime.
    pub async fn serve_on_own_thread(
        self,
        listener: std::net::TcpListener,
        name: &'static str,
        has_http2: bool,
    ) -> io::Result<()> {
        let (_alive, dropped) = oneshot::channel::<()>();
        run_blocking(move || -> io::Result<()> {
            let runtime = Builder::new_current_thread().thread_stack_size(STACK_BYTES).enable_all().build()?;
            let listener = {
                let _context = runtime.enter();
                TcpListener::from_std(listener)?
            };
            runtime.block_on(async {
                tokio::select! {
                    () = self.accept(Acceptor::new(listener, name), has_http2) => {}
                    _ = dropped => {}
                }
            });
            Ok(())
        })
        .await
    }
}
