//! The sockets and randomness of a simulated machine. Replaces the `host` module under `--cfg madsim`.

mod reserved;
mod socket;

use madsim::rand::RngCore;

pub use reserved::{Reserved, close};
pub use socket::{OwnedReadHalf, OwnedWriteHalf, TcpListener, TcpStream, cut, sockopt};

/// Returns random bytes derived from the simulation's seed.
pub fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    madsim::rand::thread_rng().fill_bytes(&mut bytes);
    bytes
}

/// Runs `work` at once, because a simulated machine has no threads.
pub async fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
    work()
}
