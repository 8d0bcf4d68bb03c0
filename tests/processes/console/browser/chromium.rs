//! A headless Chromium with one tab, driven through the `DevTools` protocol on a pipe.

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{WAIT_TIMEOUT, missing};

/// The browser resolves no names, so it can reach only the test's own servers.
const FLAGS: [&str; 12] = [
    "--headless",
    "--remote-debugging-pipe",
    "--disable-gpu",
    "--disable-quic",
    "--disable-dev-shm-usage",
    "--no-first-run",
    "--no-proxy-server",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    "about:blank",
];

pub(super) struct Chromium {
    child: Child,
    input: ChildStdin,
    messages: mpsc::Receiver<Value>,
    last_id: u64,
    session: Option<Value>,
    /// Exceptions, console output, violations of the content security policy, and failed requests.
    pub(super) errors: Vec<String>,
    /// The URLs that the page has requested.
    pub(super) requests: Vec<String>,
    directory: TempDir,
}

impl Chromium {
    pub(super) fn start() -> Self {
        let is_installed = |name: &&str| Command::new(name).arg("--version").output().is_ok();
        let Some(program) =
            ["chromium", "chromium-browser", "google-chrome"].into_iter().find(is_installed)
        else {
            missing("chromium");
        };
        let directory = tempfile::tempdir().unwrap();
        let mut command = Command::new("sh");
        // Chromium reads commands from descriptor 3, and responds on 4.
        command.args(["-c", r#"exec "$@" 3<&0 4>&1 </dev/null >&2"#, "sh", program]).args(FLAGS);
        command.arg(format!("--user-data-dir={}/profile", directory.path().display()));
        if rustix::process::geteuid().is_root() {
            // Chromium does not start its sandbox as root.
            command.arg("--no-sandbox");
        }
        let log = std::fs::File::create(directory.path().join("log")).unwrap();
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log).spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        let (send, messages) = mpsc::channel();
        std::thread::spawn(move || {
            let mut received = output.split(0).map_while(Result::ok);
            received.try_for_each(|message| send.send(serde_json::from_slice(&message).ok()?).ok())
        });
        let mut browser = Self {
            input: child.stdin.take().unwrap(),
            child,
            messages,
            last_id: 0,
            session: None,
            errors: Vec::new(),
            requests: Vec::new(),
            directory,
        };
        browser.open_tab();
        browser
    }

    fn open_tab(&mut self) {
        let downloads = json!({"behavior": "allow", "downloadPath": self.downloads()});
        self.call("Browser.setDownloadBehavior", &downloads);
        let tab = self.call("Target.createTarget", &json!({"url": "about:blank"}));
        let target = json!({"targetId": tab["targetId"], "flatten": true});
        self.session = Some(self.call("Target.attachToTarget", &target)["sessionId"].clone());
        for domain in ["Runtime", "Log", "Network"] {
            self.call(&format!("{domain}.enable"), &json!({}));
        }
        self.call("Emulation.setFocusEmulationEnabled", &json!({"enabled": true}));
        self.resize(1280);
    }

    /// Calls a method of the protocol, and returns its result.
    pub(super) fn call(&mut self, method: &str, parameters: &Value) -> Value {
        let response = self.try_call(method, parameters);
        assert!(response["error"].is_null(), "{method} failed: {response}");
        response["result"].clone()
    }

    fn try_call(&mut self, method: &str, parameters: &Value) -> Value {
        self.last_id += 1;
        let mut request = json!({"id": self.last_id, "method": method, "params": parameters});
        if let Some(session) = &self.session {
            request["sessionId"] = session.clone();
        }
        // If Chromium has exited, the missing response reports it, with the log.
        let _ = self.input.write_all(format!("{request}\0").as_bytes());
        loop {
            let message = self.messages.recv_timeout(WAIT_TIMEOUT).unwrap_or_else(|error| {
                let log = std::fs::read_to_string(self.directory.path().join("log")).unwrap();
                panic!("Chromium did not respond to {method}: {error}; its log:\n{log}")
            });
            if message["id"] == self.last_id {
                return message;
            }
            self.record(&message);
        }
    }

    fn record(&mut self, event: &Value) {
        let details = &event["params"];
        match event["method"].as_str() {
            Some("Network.requestWillBeSent") => {
                self.requests.push(details["request"]["url"].as_str().unwrap().to_owned());
            }
            Some("Runtime.exceptionThrown" | "Runtime.consoleAPICalled") => {
                self.errors.push(details.to_string());
            }
            Some("Log.entryAdded") if details["entry"]["level"] != "verbose" => {
                self.errors.push(details.to_string());
            }
            _ => {}
        }
    }

    pub(super) fn open(&mut self, url: &str) {
        self.call("Page.navigate", &json!({"url": url}));
    }

    pub(super) fn resize(&mut self, width: u32) {
        let size = json!({"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": false});
        self.call("Emulation.setDeviceMetricsOverride", &size);
    }

    /// The value of a JavaScript expression, which may be a promise.
    pub(super) fn evaluate(&mut self, expression: &str) -> Value {
        let result = self.call("Runtime.evaluate", &evaluation(expression));
        assert!(result["exceptionDetails"].is_null(), "{expression} failed: {result}");
        result["result"]["value"].clone()
    }

    /// Waits until a JavaScript expression is true. It may fail meanwhile, while a page loads.
    pub(super) fn wait_until(&mut self, expression: &str) {
        let start = Instant::now();
        let condition = evaluation(&format!("Boolean({expression})"));
        while self.try_call("Runtime.evaluate", &condition)["result"]["result"]["value"] != true {
            if start.elapsed() > WAIT_TIMEOUT {
                let page = self.evaluate("document.body.innerText");
                panic!("timed out waiting until {expression}: {:?}; the page: {page}", self.errors);
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Waits until an element that matches `selector` contains `text`.
    pub(super) fn wait_for_text(&mut self, selector: &str, text: &str) {
        let (selector, text) = (json!(selector), json!(text));
        self.wait_until(&format!(
            "[...document.querySelectorAll({selector})].some(it => it.textContent.includes({text}))"
        ));
    }

    /// Waits for an element, and returns its text.
    pub(super) fn text(&mut self, selector: &str) -> String {
        self.on(selector, "textContent").as_str().unwrap().to_owned()
    }

    /// Waits for an element, and evaluates one of its members, such as `click()`.
    pub(super) fn on(&mut self, selector: &str, member: &str) -> Value {
        let element = format!("document.querySelector({})", json!(selector));
        self.wait_until(&element);
        self.evaluate(&format!("{element}.{member}"))
    }

    pub(super) fn count(&mut self, selector: &str) -> Value {
        self.evaluate(&format!("document.querySelectorAll({}).length", json!(selector)))
    }

    /// Replaces the text of an input field, which keeps the focus.
    pub(super) fn fill(&mut self, selector: &str, text: &str) {
        self.on(selector, "focus()");
        self.on(selector, "select()");
        self.call("Input.insertText", &json!({"text": text}));
    }

    /// Presses a key, such as `Enter` or `ArrowLeft`.
    pub(super) fn press(&mut self, key: &str) {
        let text = if key == "Enter" { "\r" } else { "" };
        self.call("Input.dispatchKeyEvent", &json!({"type": "keyDown", "key": key, "text": text}));
        self.call("Input.dispatchKeyEvent", &json!({"type": "keyUp", "key": key}));
    }

    pub(super) fn downloads(&self) -> PathBuf {
        self.directory.path().join("downloads")
    }
}

impl Drop for Chromium {
    fn drop(&mut self) {
        // Its other processes exit when the first one has.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn evaluation(expression: &str) -> Value {
    json!({
        "expression": expression, "returnByValue": true, "awaitPromise": true, "userGesture": true,
    })
}
