//! Runs a form once, however often a browser submits it.
//!
//! A second click on a button makes the browser abandon its request and send the same one again. Each page therefore
//! puts a nonce into its forms, and a submission that equals a recent one gets that one's reply.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::spawn_local;

use super::context::Cx;
use super::problem::Problem;
use super::routes;
use super::view::form::NONCE;
use super::view::layout::Reply;

/// After a redirect, the form stays on the screen until the next page has loaded.
const REDIRECT_KEPT: Duration = Duration::from_secs(60);
/// A page replaces the form at once, and reloading it must try again.
const PAGE_KEPT: Duration = Duration::from_secs(1);

/// The running and the recent submissions.
pub(super) struct Submissions {
    hasher: RandomState,
    /// By the hash of the request. A reply is `None` while its submission runs.
    replies: RefCell<BTreeMap<u64, watch::Receiver<Option<Reply>>>>,
    /// A submission outlives its connection, so the limit on connections does not bound it.
    running_max: usize,
}

impl Submissions {
    pub(super) fn new(running_max: usize) -> Self {
        Self { hasher: RandomState::new(), replies: RefCell::default(), running_max }
    }

    /// Submits a form, or returns the reply to its first submission.
    pub(super) async fn post(self: Rc<Self>, cx: &Rc<Cx>, path: &str) -> Reply {
        if !cx.form.has(NONCE) {
            return routes::post(cx, path).await;
        }
        let key = self.hasher.hash_one((&cx.caller.principal, path, &cx.query, &cx.form));
        let first = self.replies.borrow().get(&key).cloned();
        let mut reply = match first {
            Some(first) => first,
            None if self.is_full() => {
                return Problem::unavailable("The console is busy with other changes. Try again.").into();
            }
            None => self.start(key, Rc::clone(cx), path.to_owned()),
        };
        let reply = reply.wait_for(Option::is_some).await.ok().and_then(|reply| reply.clone());
        reply.expect("the task sends a reply before it ends")
    }

    fn is_full(&self) -> bool {
        self.replies.borrow().values().filter(|reply| reply.borrow().is_none()).count() >= self.running_max
    }

    fn start(self: Rc<Self>, key: u64, cx: Rc<Cx>, path: String) -> watch::Receiver<Option<Reply>> {
        let (sender, receiver) = watch::channel(None);
        self.replies.borrow_mut().insert(key, receiver.clone());
        let submission = spawn_local(async move { routes::post(&cx, &path).await });
        spawn_local(async move {
            let failed = |_| Problem::unknown_outcome("the console failed; see the node's log").into();
            let reply = submission.await.unwrap_or_else(failed);
            let kept = if matches!(reply, Reply::Redirect(_)) { REDIRECT_KEPT } else { PAGE_KEPT };
            sender.send_replace(Some(reply));
            tokio::time::sleep(kept).await;
            self.replies.borrow_mut().remove(&key);
        });
        receiver
    }
}
