//! An HTTP server on the loopback interface, and the contents of a registry that it can serve.

use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use crate::build::{Built, bytes_of, digest};

#[derive(Clone, Debug)]
pub struct Request {
    pub method: String,
    pub path: String,
    headers: HashMap<String, String>,
    pub body: String,
}

impl Request {
    pub fn read(stream: &TcpStream) -> io::Result<Self> {
        let mut reader = BufReader::new(stream);
        if !reader.fill_buf()?.first().is_some_and(u8::is_ascii_uppercase) {
            return Err(io::Error::other("not HTTP"));
        }
        let lines: Vec<_> =
            reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
        let first: Vec<_> = lines[0].split(' ').collect();
        let pairs = lines[1..].iter().filter_map(|line| line.split_once(": "));
        let headers: HashMap<_, _> =
            pairs.map(|(key, value)| (key.to_lowercase(), value.to_owned())).collect();
        let length = headers.get("content-length").map_or(0, |length| length.parse().unwrap());
        let body = io::read_to_string(reader.take(length))?;
        Ok(Self { method: first[0].to_owned(), path: first[1].to_owned(), headers, body })
    }

    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }
}

pub struct Response {
    pub status: u16,
    headers: String,
    pub body: Vec<u8>,
    /// The connection is closed after this many bytes of the body.
    pub cut: usize,
}

pub fn respond(status: u16, body: impl Into<Vec<u8>>) -> Response {
    Response { status, headers: String::new(), body: body.into(), cut: usize::MAX }
}

impl Response {
    pub fn with(self, name: &str, value: &str) -> Self {
        Self { headers: format!("{}{name}: {value}\r\n", self.headers), ..self }
    }
}

pub struct Server {
    pub address: String,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Server {
    /// The server runs until the process exits.
    pub fn start(answer: impl Fn(&Request) -> Response + Send + Sync + 'static) -> Self {
        let requests = Arc::<Mutex<Vec<_>>>::default();
        let log = requests.clone();
        let address = listen(move |mut stream| {
            let request = Request::read(&stream)?;
            log.lock().unwrap().push(request.clone());
            let Response { status, headers, body, cut } = answer(&request);
            let length = body.len();
            write!(
                stream,
                "HTTP/1.1 {status} X\r\n{headers}connection: close\r\ncontent-length: {length}\r\n\r\n"
            )?;
            stream.write_all(&body[..if request.method == "HEAD" { 0 } else { length.min(cut) }])
        });
        Self { address, requests }
    }

    pub fn name(&self) -> String {
        format!("{}/our/chain", self.address)
    }

    /// Returns the requests since the last call, without those for `/v2/` itself.
    pub fn requests(&self) -> Vec<Request> {
        self.requests.lock().unwrap().drain(..).filter(|request| request.path != "/v2/").collect()
    }
}

/// Serves each connection in its own thread, and returns the address.
pub fn listen(serve: impl Fn(TcpStream) -> io::Result<()> + Send + Sync + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let serve = Arc::new(serve);
    thread::spawn(move || {
        for stream in listener.incoming() {
            let serve = serve.clone();
            thread::spawn(move || serve(stream?));
        }
    });
    address
}

/// The manifests and blobs of a registry, by tag or digest.
#[derive(Clone, Default)]
pub struct Store(Arc<Mutex<HashMap<String, Vec<u8>>>>);

impl Store {
    pub fn of(image: &Built) -> Self {
        let store = Self::default();
        store.push(image);
        store
    }

    pub fn set(&self, key: &str, content: &[u8]) {
        self.0.lock().unwrap().insert(key.to_owned(), content.to_vec());
    }

    pub fn add(&self, content: &[u8]) {
        self.set(&digest(content), content);
    }

    pub fn tag(&self, manifest: &[u8]) {
        self.add(manifest);
        self.set("latest", manifest);
    }

    pub fn push(&self, image: &Built) {
        image.blobs.iter().for_each(|blob| self.add(blob));
        self.add(&bytes_of(&image.config));
        self.tag(&image.manifest());
    }

    pub fn answer(&self, request: &Request) -> Response {
        match self.0.lock().unwrap().get(request.path.rsplit('/').next().unwrap()) {
            Some(content) => respond(200, content.clone()).with("docker-content-digest", &digest(content)),
            None => respond(404, ""),
        }
    }

    pub fn serve(&self) -> Server {
        self.serve_with(|_, response| response)
    }

    /// `change` receives each request with the honest response to it.
    pub fn serve_with(
        &self,
        change: impl Fn(&Request, Response) -> Response + Send + Sync + 'static,
    ) -> Server {
        let store = self.clone();
        Server::start(move |request| change(request, store.answer(request)))
    }
}
