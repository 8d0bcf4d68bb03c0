//! Splits a replication stream into commands, and counts its bytes. Unlike a server's parser, it
//! keeps the keys of a command that is too large, so that those can be read again.

use std::mem;

use kvorum_client::Bytes;

use crate::RedisError;
use crate::import::redis::error::MAX_KEY_BYTES;

/// A larger command is not forwarded, because a node with little memory would refuse it.
const MAX_COMMAND_BYTES: usize = 2 << 20;
/// The most that is kept of any command.
const MAX_KEPT_BYTES: usize = 8 << 20;
const MAX_WORDS: usize = 1 << 16;
const MAX_LINE_BYTES: usize = 32;

/// One command of the stream.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Received {
    /// Its name and arguments; never empty.
    pub(super) words: Vec<Bytes>,
    pub(super) loss: Loss,
    /// Its size in the stream.
    pub(super) length: u64,
}

/// What was discarded of a command.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Loss {
    #[default]
    Nothing,
    /// The ends of arguments that are too long to be keys.
    Values,
    /// Its last arguments.
    Words,
}

#[derive(Default)]
pub(super) struct Decoder {
    command: Received,
    kept_bytes: usize,
    /// The number of words that the command still lacks.
    missing: usize,
    line: Vec<u8>,
    /// The word whose header has been read.
    word: Option<Word>,
}

struct Word {
    kept: Vec<u8>,
    keep: usize,
    /// Includes the line end after the word.
    left: usize,
}

impl Decoder {
    /// Consumes input up to the end of the next command, or all of it.
    pub(super) fn next(&mut self, input: &mut Bytes) -> Result<Option<Received>, RedisError> {
        while !input.is_empty() {
            let Some(word) = &mut self.word else {
                self.read_header(input)?;
                continue;
            };
            let part = input.split_to(word.left.min(input.len()));
            self.command.length += part.len() as u64;
            word.kept.extend_from_slice(&part[..part.len().min(word.keep - word.kept.len())]);
            word.left -= part.len();
            if word.left > 0 {
                continue;
            }
            if self.command.loss < Loss::Words {
                self.command.words.push(mem::take(&mut word.kept).into());
            }
            self.word = None;
            self.missing -= 1;
            if self.missing == 0 {
                return Ok(Some(mem::take(self).command));
            }
        }
        Ok(None)
    }

    fn read_header(&mut self, input: &mut Bytes) -> Result<(), RedisError> {
        let end = input.iter().position(|byte| *byte == b'\n');
        let part = input.split_to(end.map_or(input.len(), |end| end + 1));
        self.command.length += part.len() as u64;
        self.line.extend_from_slice(&part);
        if self.line.len() > MAX_LINE_BYTES {
            return Err(RedisError::Protocol);
        }
        if end.is_none() {
            return Ok(());
        }
        let marker = if self.missing == 0 { b"*" } else { b"$" };
        let digits = self.line.strip_prefix(marker).and_then(|rest| rest.strip_suffix(b"\r\n"));
        let number = digits.and_then(|digits| str::from_utf8(digits).ok()?.parse::<usize>().ok());
        self.line.clear();
        match (self.missing, number) {
            (_, None) | (0, Some(0)) => return Err(RedisError::Protocol),
            (0, Some(count)) => self.missing = count,
            (_, Some(length)) => self.start_word(length),
        }
        Ok(())
    }

    fn start_word(&mut self, length: usize) {
        let mut keep = length;
        if self.command.words.len() >= MAX_WORDS || self.kept_bytes > MAX_KEPT_BYTES {
            self.command.loss = Loss::Words;
            keep = 0;
        } else if self.kept_bytes.saturating_add(length) > MAX_COMMAND_BYTES {
            self.command.loss = Loss::Values;
            // One more byte than a key may have, so that the word cannot pass for another key.
            keep = length.min(MAX_KEY_BYTES + 1);
        }
        self.kept_bytes += keep;
        let left = length.saturating_add(2);
        self.word = Some(Word { kept: Vec::with_capacity(keep), keep, left });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::redis::connection::Commands;

    fn decoded(stream: &[u8], chunk_bytes: usize) -> Result<Vec<Received>, RedisError> {
        let mut decoder = Decoder::default();
        let mut commands = Vec::new();
        for chunk in stream.chunks(chunk_bytes) {
            let mut input = Bytes::copy_from_slice(chunk);
            while let Some(command) = decoder.next(&mut input)? {
                commands.push(command);
            }
        }
        Ok(commands)
    }

    #[test]
    fn commands_and_their_lengths_do_not_depend_on_how_the_stream_arrives() {
        let stream =
            b"*1\r\n$4\r\nPING\r\n*3\r\n$3\r\nSET\r\n$0\r\n\r\n$2\r\n\r\n\r\n*2\r\n$3\r\nDEL";
        let command = |words: &[&'static str], length| {
            let words = words.iter().copied().map(Bytes::from).collect();
            Received { words, loss: Loss::Nothing, length }
        };
        for chunk_bytes in 1..=stream.len() {
            let expected = [command(&["PING"], 14), command(&["SET", "", "\r\n"], 27)];
            assert_eq!(decoded(stream, chunk_bytes).unwrap(), expected);
        }
    }

    #[test]
    fn a_huge_command_keeps_its_keys_and_its_length() {
        let value = vec![b'x'; 3 << 20];
        let mut stream = Commands::default();
        stream.push(&[b"MSET", b"a", &value, b"b", b"small"]);
        stream.push(&vec![&b"word"[..]; 70_000]);
        let commands = decoded(stream.as_ref(), 4096).unwrap();
        let [values, words] = &commands[..] else { panic!("there are two commands") };
        assert_eq!((values.loss, &values.words[3][..]), (Loss::Values, &b"b"[..]));
        assert_eq!(values.words[2].len(), MAX_KEY_BYTES + 1);
        assert_eq!((words.loss, words.words.len()), (Loss::Words, MAX_WORDS));
        assert_eq!(values.length + words.length, stream.as_ref().len() as u64);
    }

    #[test]
    fn anything_but_commands_is_an_error() {
        for stream in ["+OK\r\n", "*0\r\n", "*1\r\n$-1\r\n", "*1\r\n:1\r\n", &"*".repeat(40)] {
            assert!(decoded(stream.as_bytes(), 7).is_err(), "{stream}");
        }
    }
}
