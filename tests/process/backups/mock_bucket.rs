//! As much of S3 and of Google's XML API as a backup uses, in memory, with faults on purpose.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

const HEADERS: &str = "ETag: \"1\"\r\nLast-Modified: Thu, 01 Jan 2099 00:00:00 GMT\r\nConnection: close\r\n";
const LOCK_HEADERS: &str = "x-amz-version-id: 1\r\nx-amz-object-lock-retain-until-date: 2099-06-01T00:00:00.000Z\r\n";

/// What happens to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    None,
    /// It is refused with this status.
    Status(u16),
    /// It is executed, and the connection breaks.
    LostAnswer,
    /// It waits until the rule answers something else.
    Stall,
    /// A put is confirmed, but only its first half is stored; a get ends after its first half.
    Half,
    /// A put is confirmed, but nothing is stored; a listing lacks its last object.
    Lie,
    /// The answer is a success with fields of 100 kB.
    Garbage,
}

/// Chooses the fault for a method and a path with its query.
type Rule = Box<dyn FnMut(&str, &str) -> Fault + Send>;

struct State {
    objects: BTreeMap<String, Vec<u8>>,
    parts: BTreeMap<(String, u32), Vec<u8>>,
    rule: Rule,
    stalled: usize,
    /// The bucket has S3's Object Lock.
    is_locked: bool,
    /// Each request as its method and its target.
    requests: Vec<String>,
}

#[derive(Clone)]
pub(crate) struct MockBucket {
    pub(crate) port: u16,
    state: Arc<Mutex<State>>,
}

impl MockBucket {
    pub(crate) fn start() -> MockBucket {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let rule = Box::new(|_: &str, _: &str| Fault::None);
        let state = State {
            objects: BTreeMap::new(),
            parts: BTreeMap::new(),
            rule,
            stalled: 0,
            is_locked: false,
            requests: Vec::new(),
        };
        let bucket = MockBucket { port: listener.local_addr().unwrap().port(), state: Arc::new(Mutex::new(state)) };
        let serving = bucket.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let bucket = serving.clone();
                std::thread::spawn(move || bucket.serve(stream));
            }
        });
        bucket
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub(crate) fn fail(&self, rule: impl FnMut(&str, &str) -> Fault + Send + 'static) {
        self.state().rule = Box::new(rule);
    }

    pub(crate) fn heal(&self) {
        self.fail(|_, _| Fault::None);
    }

    /// Turns S3's Object Lock on: each upload needs a checksum. It locks versions, so a second upload of a name succeeds,
    /// and so does a deletion, whose marker hides the object.
    pub(crate) fn lock(&self) {
        self.state().is_locked = true;
    }

    /// The paths of the objects that have this part.
    pub(crate) fn names(&self, part: &str) -> Vec<String> {
        self.state().objects.keys().filter(|key| key.contains(part)).cloned().collect()
    }

    /// The requests since the last call, each as its method and its target.
    pub(crate) fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.state().requests)
    }

    /// Waits until a request is stalled.
    pub(crate) async fn await_stall(&self) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while self.state().stalled == 0 {
            assert!(Instant::now() < deadline, "no request is stalled");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.state().stalled > 0
    }

    /// A request whose client has gone has no effect.
    fn serve(&self, mut stream: TcpStream) -> Option<()> {
        let mut input = BufReader::new(stream.try_clone().ok()?);
        let head: Vec<String> =
            input.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
        let [method, target, _] = head.first()?.split(' ').collect::<Vec<_>>()[..] else { return None };
        let header = |name: &str| head.iter().find_map(|line| Some(line.to_lowercase().strip_prefix(name)?.to_owned()));
        let mut body = vec![0; header("content-length: ").map_or(0, |len| len.parse().unwrap())];
        input.read_exact(&mut body).ok()?;
        self.state().requests.push(format!("{method} {target}"));
        let mut fault = (self.state().rule)(method, target);
        if method == "PUT" && self.state().is_locked && header("x-amz-checksum-").is_none() {
            fault = Fault::Status(400);
        }
        if fault == Fault::Stall {
            self.state().stalled += 1;
            stream.set_read_timeout(Some(Duration::from_millis(10))).ok()?;
            while fault == Fault::Stall {
                let is_gone = stream.read(&mut [0]).is_ok();
                fault = if is_gone { Fault::Status(500) } else { (self.state().rule)(method, target) };
            }
            self.state().stalled -= 1;
        }
        let (mut status, mut answer) = match fault {
            Fault::Status(status) => (status, b"<Error><Code>OnPurpose</Code></Error>".to_vec()),
            Fault::Garbage => (200, long_fields()),
            _ => self.state().carry_out(method, target, body, fault),
        };
        let mut range = String::new();
        if let Some(asked) = header("range: bytes=").filter(|_| status == 200) {
            let first: usize = asked.split_once('-')?.0.parse().ok()?;
            range = format!("Content-Range: bytes {first}-{}/{}\r\n", answer.len() - 1, answer.len());
            (status, answer) = (206, answer.split_off(first));
        }
        let sent = match fault {
            Fault::LostAnswer => return None,
            _ if method == "HEAD" => 0,
            Fault::Half => answer.len().div_ceil(2),
            _ => answer.len(),
        };
        let lock = if self.state().is_locked { LOCK_HEADERS } else { "" };
        write!(stream, "HTTP/1.1 {status} X\r\n{HEADERS}{lock}{range}Content-Length: {}\r\n\r\n", answer.len()).ok()?;
        stream.write_all(&answer[..sent]).ok()
    }
}

fn long_fields() -> Vec<u8> {
    let long = "x".repeat(100_000);
    format!("<R><NextContinuationToken>{long}</NextContinuationToken><UploadId>{long}</UploadId></R>").into()
}

fn decoded(text: &str) -> String {
    text.replace("%2F", "/").replace("%2D", "-").replace("%2E", ".")
}

impl State {
    fn carry_out(&mut self, method: &str, target: &str, mut body: Vec<u8>, fault: Fault) -> (u16, Vec<u8>) {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let path = decoded(path);
        let key = path.trim_start_matches("/bucket").trim_start_matches('/').to_owned();
        let parameter = |name: &str| query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
        body.truncate(if fault == Fault::Half { body.len() / 2 } else { body.len() });
        match (method, parameter("partNumber"), parameter("uploadId")) {
            ("GET", ..) if key.is_empty() => {
                let [prefix, after] =
                    ["prefix", "start-after"].map(|name| decoded(parameter(name).unwrap_or_default()));
                return (200, self.listing(&prefix, &after, query.contains("delimiter"), fault).into());
            }
            ("GET" | "HEAD", ..) => {
                return self.objects.get(&key).map_or((404, Vec::new()), |found| (200, found.clone()));
            }
            ("PUT", ..) if fault == Fault::Lie => {}
            ("PUT", Some(number), _) => drop(self.parts.insert((key, number.parse().unwrap()), body)),
            ("PUT", ..) => drop(self.objects.insert(key, body)),
            ("POST", _, None) => return (200, b"<R><UploadId>1</UploadId></R>".to_vec()),
            ("POST", ..) => {
                let parts = self.parts.iter().filter(|((of, _), _)| *of == key);
                self.objects.insert(key.clone(), parts.map(|(_, part)| part.as_slice()).collect::<Vec<_>>().concat());
                return (200, b"<R><ETag>1</ETag></R>".to_vec());
            }
            (_, _, Some(_)) => self.parts.retain(|(of, _), _| *of != key),
            _ => drop(self.objects.remove(&key)),
        }
        (200, Vec::new())
    }

    fn listing(&self, prefix: &str, after: &str, asks_for_folders: bool, fault: Fault) -> String {
        let count = self.objects.len().saturating_sub(usize::from(fault == Fault::Lie));
        let objects =
            self.objects.iter().take(count).filter(|(key, _)| key.starts_with(prefix) && key.as_str() > after);
        let entry = |(key, bytes): (&String, &Vec<u8>)| match key[prefix.len()..].split_once('/') {
            Some((folder, _)) if asks_for_folders => {
                format!("<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>")
            }
            _ => {
                let time = "<LastModified>2099-01-01T00:00:00Z</LastModified>";
                format!("<Contents><Key>{key}</Key><Size>{}</Size>{time}</Contents>", bytes.len())
            }
        };
        let mut entries: Vec<String> = objects.map(entry).collect();
        entries.dedup();
        format!("<ListBucketResult>{}</ListBucketResult>", entries.concat())
    }
}
