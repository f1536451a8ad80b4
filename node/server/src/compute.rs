//! A thread pool for the core's pure, CPU-heavy jobs, which would otherwise block the driver.

use std::io;
use std::sync::{Arc, Mutex, mpsc};
use std::thread::JoinHandle;

use tidelog_broker::compute::Job;
use tidelog_broker::effect::Input;
use tidelog_protocol::id::JobId;

use crate::inbox::Inbox;
use crate::limits::COMPUTE_THREADS;

const THREAD: &str = "compute";
const THREADS_MAX: usize = 16;

/// The thread pool. When it is dropped, the threads finish the queued jobs and exit.
#[derive(Debug)]
pub(crate) struct Compute {
    jobs: mpsc::Sender<(JobId, Job)>,
    threads: Vec<JoinHandle<()>>,
}

impl Compute {
    /// Starts the threads. Job results are sent to `inbox`.
    pub(crate) fn start(inbox: &Inbox) -> io::Result<Self> {
        let (jobs, queue) = mpsc::channel();
        let queue = Arc::new(Mutex::new(queue));
        // Half of the cores remain for requests.
        let count = std::thread::available_parallelism().map_or(0, |cores| cores.get() / 2);
        let threads = (0..count.clamp(COMPUTE_THREADS, THREADS_MAX))
            .map(|_| {
                let (queue, inbox) = (Arc::clone(&queue), inbox.clone());
                let work = move || {
                    let _panic_guard = inbox.report_panics(THREAD);
                    while let Some((job, input)) = next(&queue) {
                        let output = input.run();
                        inbox.input(Input::Computed { job, output });
                    }
                };
                std::thread::Builder::new().name(THREAD.to_owned()).spawn(work)
            })
            .collect::<io::Result<_>>()?;
        Ok(Self { jobs, threads })
    }

    /// Queues a job.
    pub(crate) fn submit(&self, job: JobId, input: Job) {
        // Fails only if every thread has panicked, which the driver already knows.
        let _ = self.jobs.send((job, input));
    }

    /// Waits for the queued jobs to finish and the threads to exit.
    pub(crate) fn finish(self) {
        drop(self.jobs);
        for thread in self.threads {
            // A thread that panicked has already notified the driver.
            let _ = thread.join();
        }
    }
}

fn next(queue: &Mutex<mpsc::Receiver<(JobId, Job)>>) -> Option<(JobId, Job)> {
    queue.lock().expect("job queue lock is not poisoned").recv().ok()
}
