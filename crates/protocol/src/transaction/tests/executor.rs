//! Runs the model's tasks in simulated time, on three nodes that crash and pause.

use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

/// The node that runs a task, and how often it had crashed when the task began.
type Owner = Option<(usize, u64)>;
type Task = (Owner, Pin<Box<dyn Future<Output = ()>>>);

/// All times are in milliseconds.
#[derive(Default)]
pub(super) struct Executor {
    pub(super) now: Cell<u64>,
    pub(super) crashes: [Cell<u64>; 3],
    pub(super) paused_until: [Cell<u64>; 3],
    current: Cell<usize>,
    tasks: RefCell<Vec<Option<Task>>>,
    due: RefCell<BinaryHeap<Reverse<(u64, usize)>>>,
}

/// Messages for the task that has created it.
pub(super) struct Inbox<T> {
    task: usize,
    messages: RefCell<VecDeque<T>>,
}

impl Executor {
    pub(super) fn spawn(&self, node: Option<usize>, task: impl Future<Output = ()> + 'static) {
        let mut tasks = self.tasks.borrow_mut();
        self.wake(self.now.get(), tasks.len());
        tasks.push(Some((node.map(|node| (node, self.crashes[node].get())), Box::pin(task))));
    }

    /// Runs until no task is left.
    pub(super) fn run(&self) {
        while let Some(Reverse((at, index))) = { self.due.borrow_mut().pop() } {
            let Some((owner, mut task)) = self.tasks.borrow_mut()[index].take() else { continue };
            self.now.set(at);
            self.current.set(index);
            match owner {
                Some((node, crashes)) if crashes != self.crashes[node].get() => continue,
                Some((node, _)) if at < self.paused_until[node].get() => {
                    self.wake(self.paused_until[node].get(), index)
                }
                _ if task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready() => {
                    continue;
                }
                _ => {}
            }
            self.tasks.borrow_mut()[index] = Some((owner, task));
        }
    }

    pub(super) async fn wait_ticks(&self, span: u64) {
        self.receive(&self.inbox::<()>(), span).await;
    }

    pub(super) fn inbox<T>(&self) -> Rc<Inbox<T>> {
        Rc::new(Inbox { task: self.current.get(), messages: RefCell::default() })
    }

    pub(super) fn deliver<T>(&self, inbox: &Inbox<T>, message: T) {
        inbox.messages.borrow_mut().push_back(message);
        self.wake(self.now.get(), inbox.task);
    }

    pub(super) async fn receive<T>(&self, inbox: &Inbox<T>, timeout: u64) -> Option<T> {
        let deadline = self.now.get() + timeout;
        self.wake(deadline, inbox.task);
        poll_fn(|_| match inbox.messages.borrow_mut().pop_front() {
            None if self.now.get() < deadline => Poll::Pending,
            message => Poll::Ready(message),
        })
        .await
    }

    fn wake(&self, at: u64, task: usize) {
        self.due.borrow_mut().push(Reverse((at, task)));
    }
}
