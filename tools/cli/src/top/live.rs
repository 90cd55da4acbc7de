//! The live table at a terminal: draws each new table, and follows keys and signals.

use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tools_undo::{pb, when};

use super::feed;
use super::render::{self, Viewport};
use super::terminal::{Terminal, typed_keys};
use super::view::{self, GROUPINGS};
use crate::client::Client;
use crate::error::CommandError;

const KEYS_HELP: &str = "r resource  n namespace  p prefix  c client  s S sort  q quit";
/// The rows that are asked for unless the user has set a limit. A screen shows as many as fit.
const ROWS_ASKED: u32 = 200;
/// The pause between two tables while the first sizes are counted.
const COUNT_PAUSE: Duration = Duration::from_millis(500);

/// What the screen shows.
#[derive(Clone)]
struct Shown {
    request: pb::TopRequest,
    table: pb::TopResponse,
    /// The time at which the table came, or why there is no newer one.
    state: Result<String, String>,
}

/// Runs until the user quits or the server stays away.
pub(super) async fn run(
    client: &mut Client,
    mut request: pb::TopRequest,
    interval: Duration,
) -> Result<(), CommandError> {
    if request.limit == 0 {
        request.limit = ROWS_ASKED;
    }
    // Before the screen is taken, so that a refusal is a plain line.
    let table = feed::once(client, &request).await?;
    let (shown, changes) = watch::channel(Shown { request: request.clone(), table, state: Ok(time_now()) });
    let (wanted, wishes) = watch::channel(request);
    tokio::select! {
        failure = keep_fetching(client, wishes, shown, interval) => Err(failure),
        ended = keep_drawing(changes, wanted) => ended.map_err(|error| format!("cannot handle signals: {error}").into()),
    }
}

/// Returns the failure that ends the command.
async fn keep_fetching(
    client: &mut Client,
    mut wishes: watch::Receiver<pb::TopRequest>,
    shown: watch::Sender<Shown>,
    interval: Duration,
) -> CommandError {
    loop {
        let awaits_sizes = shown.borrow().table.sizes.is_none() && shown.borrow().table.is_counting;
        drop(timeout(if awaits_sizes { interval.min(COUNT_PAUSE) } else { interval }, wishes.changed()).await);
        let request = wishes.borrow_and_update().clone();
        match feed::next(client, &request, |why| shown.send_modify(|shown| shown.state = Err(why.to_owned()))).await {
            Ok(table) => drop(shown.send_replace(Shown { request, table, state: Ok(time_now()) })),
            Err(failure) => return failure,
        }
    }
}

async fn keep_drawing(
    mut changes: watch::Receiver<Shown>,
    wanted: watch::Sender<pb::TopRequest>,
) -> std::io::Result<()> {
    let mut resized = signal(SignalKind::window_change())?;
    let mut interrupted = signal(SignalKind::interrupt())?;
    let mut quit = signal(SignalKind::quit())?;
    let mut terminated = signal(SignalKind::terminate())?;
    let mut hung_up = signal(SignalKind::hangup())?;
    let mut terminal = Terminal::take();
    let mut keys: mpsc::Receiver<u8> = typed_keys();
    loop {
        draw(&terminal, &changes.borrow_and_update());
        tokio::select! {
            Ok(()) = changes.changed() => {}
            _ = resized.recv() => terminal.measure_again(),
            Some(key) = keys.recv() => match key {
                b'q' | b'Q' => return Ok(()),
                key => drop(wanted.send_if_modified(|request| follow_key(request, key))),
            },
            _ = interrupted.recv() => return Ok(()),
            _ = quit.recv() => return Ok(()),
            _ = terminated.recv() => return Ok(()),
            _ = hung_up.recv() => return Ok(()),
        }
    }
}

fn draw(terminal: &Terminal, shown: &Shown) {
    // The footer takes the last line.
    let viewport = Viewport { height: terminal.viewport.height.saturating_sub(1), ..terminal.viewport };
    let width = viewport.width;
    let footer = match &shown.state {
        Ok(time) => format!("\x1b[2m{:.width$}\x1b[m", format!("{time}  {KEYS_HELP}")),
        Err(why) => format!("\x1b[1;31m{:.width$}\x1b[m", format!("out of date, trying again: {why}")),
    };
    terminal.draw(&render::lines(&shown.table, &shown.request, viewport), &footer);
}

/// False if the key means nothing.
fn follow_key(request: &mut pb::TopRequest, key: u8) -> bool {
    if let Some(grouping) = GROUPINGS.iter().find(|choice| choice.name.as_bytes().first() == Some(&key)) {
        request.set_by(grouping.value);
        return true;
    }
    let mut columns = view::columns(request);
    match key {
        b's' => {}
        b'S' => columns.reverse(),
        _ => return false,
    }
    let order = view::order(request);
    let next = columns.iter().cycle().skip_while(|column| column.value != order).nth(1);
    request.set_order(next.map_or(order, |column| column.value));
    true
}

fn time_now() -> String {
    when::spelt(jiff::Timestamp::now().as_millisecond().cast_unsigned(), "%T").unwrap_or_default()
}
