//! A memory budget, and the accounts that draw on it.
//!
//! When the budget is exhausted, it reclaims the largest account. Reclaiming frees nothing by itself: it signals the
//! owner of the account, which ends its request and drops the account.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;

/// A limit on the total bytes of all accounts.
#[derive(Debug)]
pub struct MemoryBudget {
    bytes_max: usize,
    accounts: Mutex<Accounts>,
    /// How often an account was refused memory, or was reclaimed.
    refusals: AtomicU64,
}

#[derive(Debug, Default)]
struct Accounts {
    bytes: usize,
    /// The part of `bytes` that belongs to reclaimed accounts, and is about to be released.
    reclaiming: usize,
    /// The open accounts, oldest first.
    open: BTreeMap<u64, AccountState>,
    last_number: u64,
}

#[derive(Debug)]
struct AccountState {
    bytes: usize,
    /// True while the account must not be reclaimed.
    pinned: bool,
    signal: Arc<ReclaimSignal>,
}

/// The signal that tells an account to release its memory.
#[derive(Debug, Default)]
struct ReclaimSignal {
    is_set: AtomicBool,
    waker: AtomicWaker,
}

/// One request's share of a budget. Dropping the account releases it.
#[derive(Debug)]
pub struct MemoryAccount {
    budget: Arc<MemoryBudget>,
    number: u64,
    signal: Arc<ReclaimSignal>,
}

/// The budget refused the memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoMemory;

impl MemoryBudget {
    /// An empty budget of `bytes_max` bytes.
    pub fn new(bytes_max: usize) -> MemoryBudget {
        MemoryBudget { bytes_max, accounts: Mutex::default(), refusals: AtomicU64::new(0) }
    }

    /// Returns the limit and the bytes in use.
    pub fn bytes(&self) -> (usize, usize) {
        (self.bytes_max, self.accounts.lock().bytes)
    }

    /// How often an account was refused memory, or was reclaimed.
    pub fn refusals(&self) -> u64 {
        self.refusals.load(Ordering::Relaxed)
    }

    /// Opens an empty account.
    pub fn open(self: &Arc<Self>) -> MemoryAccount {
        let mut accounts = self.accounts.lock();
        let signal = Arc::<ReclaimSignal>::default();
        accounts.last_number += 1;
        let number = accounts.last_number;
        accounts.open.insert(number, AccountState { bytes: 0, pinned: false, signal: Arc::clone(&signal) });
        MemoryAccount { budget: Arc::clone(self), number, signal }
    }
}

impl MemoryAccount {
    /// Reserves `bytes` more. If the budget is exhausted, this reclaims the largest other account, provided that it is
    /// at least as large as this one would become.
    ///
    /// Errors: no account is that large; reclaimed accounts have not yet released enough memory; or this account has
    /// itself been reclaimed.
    pub fn take(&self, bytes: usize) -> Result<(), NoMemory> {
        let mut accounts = self.budget.accounts.lock();
        let bytes_max = self.budget.bytes_max;
        if self.must_release() {
            return Err(NoMemory);
        }
        let wanted = accounts.open.get(&self.number).map_or(0, |own| own.bytes) + bytes;
        while accounts.bytes - accounts.reclaiming + bytes > bytes_max {
            self.budget.refusals.fetch_add(1, Ordering::Relaxed);
            let largest = accounts.largest().filter(|(number, largest)| *number != self.number && *largest >= wanted);
            accounts.reclaim(largest.ok_or(NoMemory)?.0);
        }
        // Reclaimed accounts may not have released their memory yet. Even so, stay within 125 % of the limit.
        if accounts.bytes + bytes > bytes_max + bytes_max / 4 {
            return Err(NoMemory);
        }
        accounts.bytes += bytes;
        if let Some(own) = accounts.open.get_mut(&self.number) {
            own.bytes = wanted;
        }
        Ok(())
    }

    /// Releases `bytes` of the account's memory.
    pub fn release(&self, bytes: usize) {
        let mut accounts = self.budget.accounts.lock();
        let Some(own) = accounts.open.get_mut(&self.number) else { return };
        let bytes = bytes.min(own.bytes);
        own.bytes -= bytes;
        accounts.bytes -= bytes;
        if self.must_release() {
            accounts.reclaiming -= bytes;
        }
    }

    /// Protects the account from being reclaimed, or lifts the protection. Errors: it is already being reclaimed.
    pub fn pin(&self, pinned: bool) -> Result<(), NoMemory> {
        let mut accounts = self.budget.accounts.lock();
        if self.must_release() {
            return Err(NoMemory);
        }
        if let Some(own) = accounts.open.get_mut(&self.number) {
            own.pinned = pinned;
        }
        Ok(())
    }

    /// The limit of the whole budget, in bytes.
    pub fn budget_bytes(&self) -> usize {
        self.budget.bytes_max
    }

    /// True once the account must release its memory.
    pub fn must_release(&self) -> bool {
        self.signal.is_set.load(Ordering::Relaxed)
    }

    /// Ready once the account must release its memory. Wakes only the task that polled last.
    pub fn poll_reclaimed(&self, context: &mut Context<'_>) -> Poll<()> {
        self.signal.waker.register(context.waker());
        if self.must_release() { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for MemoryAccount {
    fn drop(&mut self) {
        let mut accounts = self.budget.accounts.lock();
        let Some(own) = accounts.open.remove(&self.number) else { return };
        accounts.bytes -= own.bytes;
        if self.must_release() {
            accounts.reclaiming -= own.bytes;
        }
    }
}

impl Accounts {
    /// The number and size of the largest account that can be reclaimed. In a tie, the oldest is chosen.
    fn largest(&self) -> Option<(u64, usize)> {
        let reclaimable = |account: &AccountState| !account.pinned && !account.signal.is_set.load(Ordering::Relaxed);
        let reclaimable = self.open.iter().rev().filter(|(_, account)| reclaimable(account));
        reclaimable.map(|(number, account)| (*number, account.bytes)).max_by_key(|(_, bytes)| *bytes)
    }

    fn reclaim(&mut self, number: u64) {
        let Some(account) = self.open.get(&number) else { return };
        self.reclaiming += account.bytes;
        account.signal.is_set.store(true, Ordering::Relaxed);
        account.signal.waker.wake();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget() -> Arc<MemoryBudget> {
        Arc::new(MemoryBudget::new(100))
    }

    fn account_with(budget: &Arc<MemoryBudget>, bytes: usize) -> MemoryAccount {
        let account = budget.open();
        account.take(bytes).expect("there is room");
        account
    }

    #[test]
    fn the_largest_gives_back_and_of_equals_the_first() {
        let budget = budget();
        let accounts = [30, 35, 35].map(|bytes| account_with(&budget, bytes));
        let next = account_with(&budget, 20);
        assert_eq!(accounts.each_ref().map(MemoryAccount::must_release), [false, true, false]);
        let [_, first, _second] = accounts;
        drop(first);
        assert_eq!((budget.bytes(), budget.refusals()), ((100, 85), 1));
        // Nobody has as much as this one would have.
        assert_eq!(next.take(20), Err(NoMemory));
        drop(next);
        assert_eq!(budget.bytes(), (100, 65));
    }

    #[test]
    fn what_is_called_but_not_given_back_is_no_reason_to_take_without_end() {
        let budget = budget();
        let slow = account_with(&budget, 90);
        let next = [account_with(&budget, 20), account_with(&budget, 15)];
        assert!(slow.must_release());
        assert_eq!(budget.open().take(1), Err(NoMemory));
        drop(slow);
        assert_eq!(budget.open().take(1), Ok(()));
        assert!(!next.iter().any(MemoryAccount::must_release));
        next[0].release(20);
        assert_eq!(budget.bytes(), (100, 15));
    }

    #[test]
    fn a_pinned_account_is_left_alone() {
        let budget = budget();
        let pinned = account_with(&budget, 60);
        assert_eq!(pinned.pin(true), Ok(()));
        assert_eq!(budget.open().take(50), Err(NoMemory));
        assert!(!pinned.must_release());
        assert_eq!(pinned.pin(false), Ok(()));
        assert_eq!(budget.open().take(50), Ok(()));
        assert_eq!((pinned.must_release(), pinned.pin(true)), (true, Err(NoMemory)));
    }

    #[tokio::test]
    async fn a_call_wakes_the_task_that_waits_for_it() {
        let budget = budget();
        let account = Arc::new(account_with(&budget, 60));
        let waiting = Arc::clone(&account);
        let signalled = tokio::spawn(std::future::poll_fn(move |context| waiting.poll_reclaimed(context)));
        tokio::task::yield_now().await;
        let _next = account_with(&budget, 50);
        signalled.await.expect("no panic");
        assert!(account.must_release());
    }
}
