//! The driver's queue on a simulated machine, where waking the driver's task is free and no message is deferred.

use tokio::sync::mpsc;

pub(crate) type Receiver<T> = mpsc::UnboundedReceiver<T>;

#[derive(Debug)]
pub(crate) struct Sender<T>(mpsc::UnboundedSender<T>);

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

pub(crate) fn channel<T>() -> (Sender<T>, Receiver<T>) {
    let (sender, receiver) = mpsc::unbounded_channel();
    (Sender(sender), receiver)
}

impl<T> Sender<T> {
    pub(crate) fn send(&self, message: T) -> bool {
        self.0.send(message).is_ok()
    }

    pub(crate) fn defer(&self, message: T) -> bool {
        self.send(message)
    }

    pub(crate) fn send_and_run(&self, message: T, _count_max: usize) {
        self.send(message);
    }

    pub(crate) async fn run_deferred(self, _count_max: usize) {}
}
