//! Tasks that write to many sockets each, so that nothing is woken for a single client.
//!
//! In: clients, one at a time. Out: each is handed to the worker that has the fewest, or to another worker when all
//! have enough, up to one per CPU. What a worker does with its clients is the caller's business.

use std::fmt::{self, Debug, Formatter};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::sync::mpsc;

/// The workers of one room. `M` is what they are sent: clients, and whatever else concerns these.
pub struct WorkerPool<M> {
    settings: PoolSettings,
    running: Mutex<Vec<Worker<M>>>,
}

impl<M> Debug for WorkerPool<M> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_struct("WorkerPool").field("clients", &self.clients()).finish_non_exhaustive()
    }
}

/// Size of a pool.
#[derive(Debug, Clone, Copy)]
pub struct PoolSettings {
    /// Workers at most.
    pub max_workers: usize,
    /// Clients of a worker before another one begins.
    pub clients_per_worker: usize,
    /// Messages that wait for a worker before their senders wait.
    pub queue: usize,
}

struct Worker<M> {
    queue: mpsc::Sender<M>,
    clients: Arc<AtomicUsize>,
}

impl<M> Clone for Worker<M> {
    fn clone(&self) -> Self {
        Self { queue: self.queue.clone(), clients: Arc::clone(&self.clients) }
    }
}

/// The worker's end of its queue. The worker's task ends the worker by dropping it.
pub struct WorkerQueue<M> {
    /// Clients and messages, in order.
    pub messages: mpsc::Receiver<M>,
    /// The other end, for answers to the worker itself.
    pub sender: mpsc::WeakSender<M>,
    clients: Arc<AtomicUsize>,
}

impl<M> WorkerQueue<M> {
    /// Counts a client that has left.
    pub fn client_left(&self) {
        self.clients.fetch_sub(1, Ordering::Relaxed);
    }
}

impl<M> WorkerPool<M> {
    /// A pool without workers.
    #[must_use]
    pub fn new(settings: PoolSettings) -> Self {
        Self { settings, running: Mutex::new(Vec::new()) }
    }

    /// Clients of all workers.
    #[must_use]
    pub fn clients(&self) -> usize {
        self.running.lock().iter().map(|worker| worker.clients.load(Ordering::Relaxed)).sum()
    }

    /// Hands a client to a worker; `start` starts another one. Returns false if the worker has just ended: the client
    /// is dropped, and connects again.
    pub async fn assign(&self, client: M, start: impl FnOnce(WorkerQueue<M>)) -> bool {
        let worker = self.pick(start);
        worker.clients.fetch_add(1, Ordering::Relaxed);
        let is_assigned = worker.queue.send(client).await.is_ok();
        if !is_assigned {
            worker.clients.fetch_sub(1, Ordering::Relaxed);
        }
        is_assigned
    }

    /// Sends a message to each worker that has room for it.
    pub fn broadcast(&self, message: impl Fn() -> M) {
        for worker in self.running.lock().iter() {
            let _ = worker.queue.try_send(message());
        }
    }

    fn pick(&self, start: impl FnOnce(WorkerQueue<M>)) -> Worker<M> {
        let mut running = self.running.lock();
        running.retain(|worker| !worker.queue.is_closed());
        let least = running.iter().min_by_key(|worker| worker.clients.load(Ordering::Relaxed));
        if let Some(worker) = least
            && (worker.clients.load(Ordering::Relaxed) < self.settings.clients_per_worker
                || running.len() >= self.settings.max_workers.max(1))
        {
            return worker.clone();
        }
        let (queue, messages) = mpsc::channel(self.settings.queue);
        let worker = Worker { queue, clients: Arc::default() };
        let (sender, clients) = (worker.queue.downgrade(), Arc::clone(&worker.clients));
        running.push(worker.clone());
        start(WorkerQueue { messages, sender, clients });
        worker
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn clients_go_to_the_least_loaded_worker() {
        let settings = PoolSettings { max_workers: 2, clients_per_worker: 2, queue: 16 };
        let (pool, mut queues) = (WorkerPool::new(settings), Vec::new());
        for client in 0..6 {
            assert!(pool.assign(client, |queue| queues.push(queue)).await);
        }
        let clients = queues.iter_mut().map(|queue| queue.messages.len()).collect::<Vec<_>>();
        assert_eq!((clients, pool.clients()), (vec![3, 3], 6));
        queues[0].client_left();
        assert!(pool.assign(6, |_| unreachable!("two workers are the most")).await);
        assert_eq!(queues[0].messages.len(), 4);
    }

    #[tokio::test]
    async fn ended_workers_are_replaced() {
        let settings = PoolSettings { max_workers: 1, clients_per_worker: 2, queue: 16 };
        let pool = WorkerPool::new(settings);
        assert!(!pool.assign(0, drop).await, "it ends at once");
        let mut queue = None;
        assert!(pool.assign(1, |fresh| queue = Some(fresh)).await);
        assert_eq!((queue.map(|queue| queue.messages.len()), pool.clients()), (Some(1), 1));
    }
}
