//! A kanban board with notes, which several tabs and browsers edit, online and offline.
//!
//! The data is plain Rust, and a node merges it without knowing its type. [`browser`] stores it and
//! connects to the node, and [`Tab`] is the interface for JavaScript.
#![cfg(target_family = "wasm")]

pub mod browser;

use rejoin::kernel::Handle;
use rejoin::{Anchor, LwwRegister, Map, OrSet, ReplicaId, Text, record};
use wasm_bindgen::prelude::*;

use crate::browser::{Doc, Status};

record! {
    /// A card. Each field is merged on its own.
    #[derive(Debug, Shared)]
    pub struct Card {
        pub title: LwwRegister<String>,
        pub column: LwwRegister<u8>,
        pub tags: OrSet<String>,
    }

    /// The board.
    #[derive(Debug, Shared)]
    pub struct Board {
        /// The cards by their random numbers.
        pub cards: Map<u64, Card>,
        /// A text that everybody can edit at the same time.
        pub notes: Text,
    }
}

/// The board in one tab. The methods that edit throw an error if the node has refused edits.
#[wasm_bindgen]
pub struct Tab {
    board: Doc<Board>,
    /// The ends of the selection in the notes.
    selection: [Option<Anchor>; 2],
}

#[wasm_bindgen]
impl Tab {
    /// Opens the board with this name from IndexedDB.
    pub async fn open(name: String) -> Result<Tab, JsError> {
        Ok(Tab { board: Doc::open(&name).await?, selection: [None; 2] })
    }

    /// Sets the function that draws the page after a change.
    #[wasm_bindgen(js_name = onChange)]
    pub fn on_change(&self, draw: js_sys::Function) {
        self.board.on_change(move || {
            if let Err(error) = draw.call0(&JsValue::NULL) {
                report_error(&error);
            }
        });
    }

    /// Connects to a node, in place of the former one.
    pub fn connect(&self, url: &str, token: &str) {
        self.board.connect(url, token);
    }

    /// Ends the connection.
    pub fn disconnect(&self) {
        self.board.disconnect();
    }

    /// Returns the state of the connection and of the edits.
    pub fn status(&self) -> StatusView {
        let connection = match self.board.status() {
            Status::Disconnected => "Offline",
            Status::Connecting => "Connecting",
            Status::Online => "Online",
            Status::Offline => "Reconnecting",
        };
        let is_synced = self.board.is_synced();
        let edits = match (self.board.is_stored(), &is_synced) {
            (false, _) => "saving",
            (true, Ok(true)) => "saved on the node",
            (true, _) => "saved in this browser",
        };
        let error = is_synced.err().map(|error| error.to_string());
        StatusView { connection: connection.into(), edits: edits.into(), error }
    }

    /// Returns the replica's id.
    #[wasm_bindgen(getter)]
    pub fn id(&self) -> String {
        self.board.read(|board| board.id().to_string())
    }

    /// Returns the cards in the order in which they came into their columns.
    pub fn cards(&self) -> Vec<CardView> {
        self.board.read(|board| {
            let mut cards: Vec<_> = board.cards.iter().collect();
            cards.sort_by_key(|(id, card)| (card.column.written_at(), **id));
            cards.into_iter().map(|(id, card)| CardView::new(*id, card)).collect()
        })
    }

    /// Adds a card.
    pub fn add(&self, column: u8, title: String) -> Result<(), JsError> {
        // Tabs that are offline cannot agree on the next number, so each card gets a random one.
        let id = ReplicaId::random().as_u128() as u64;
        self.edit(|board| {
            let mut card = board.cards.entry(id);
            card.title.set(title);
            card.column.set(column);
        })
    }

    /// Sets the title of a card.
    pub fn rename(&self, id: u64, title: String) -> Result<(), JsError> {
        self.edit(|board| board.cards.entry(id).title.set(title))
    }

    /// Moves a card to the end of a column.
    #[wasm_bindgen(js_name = moveTo)]
    pub fn move_to(&self, id: u64, column: u8) -> Result<(), JsError> {
        self.edit(|board| board.cards.entry(id).column.set(column))
    }

    /// Adds a tag to a card.
    pub fn tag(&self, id: u64, tag: String) -> Result<(), JsError> {
        self.edit(|board| board.cards.entry(id).tags.insert(tag))
    }

    /// Removes a tag from a card.
    pub fn untag(&self, id: u64, tag: &str) -> Result<(), JsError> {
        self.edit(|board| board.cards.entry(id).tags.remove(tag))
    }

    /// Removes a card.
    pub fn remove(&self, id: u64) -> Result<(), JsError> {
        self.edit(|board| board.cards.remove(&id))
    }

    /// Returns the notes.
    pub fn notes(&self) -> String {
        self.board.read(|board| board.notes.to_string())
    }

    /// Writes the content of the text area into the notes. Its cursor is behind the typed
    /// characters.
    #[wasm_bindgen(js_name = writeNotes)]
    pub fn write_notes(&self, text: &str, cursor: usize) -> Result<(), JsError> {
        let (old, new): (Vec<char>, Vec<char>) = (self.notes().chars().collect(), text.chars().collect());
        // "aa" typed into "aaa" could be at any place. The text behind the cursor has not changed,
        // so the cursor decides. Browsers count in UTF-16, where a character may have two units.
        let behind = text.encode_utf16().skip(cursor).filter(|unit| !(0xDC00..0xE000).contains(unit)).count();
        let alike = |(a, b): &(&char, &char)| a == b;
        let end = old.iter().rev().zip(new.iter().rev()).take(behind).take_while(alike).count();
        let (old, new) = (&old[..old.len() - end], &new[..new.len() - end]);
        let start = old.iter().zip(new).take_while(alike).count();
        let typed: String = new[start..].iter().collect();
        self.edit(|board| board.notes.replace(start..old.len(), &typed))
    }

    /// Remembers the selection in the notes, from one position to another.
    pub fn select(&mut self, start: usize, end: usize) {
        self.selection = [start, end].map(|at| self.anchor(at));
    }

    /// Returns the positions of the selection, after the changes of others.
    pub fn selection(&self) -> Vec<usize> {
        let ends = self.selection.iter().flatten().filter_map(|end| self.position(end));
        ends.filter_map(|at| self.board.read(|board| board.notes.to_utf16(at))).collect()
    }

    /// Sends the name of this tab to the others, and the position of its cursor in the notes. They
    /// forget it after half a minute.
    pub fn announce(&self, name: String, cursor: Option<usize>) {
        self.board.announce(&(name, cursor.and_then(|at| self.anchor(at))));
    }

    /// Returns the other people on the board.
    pub fn present(&self) -> Vec<Person> {
        let line = |at| 1 + self.notes().chars().take(at).filter(|char| *char == '\n').count();
        let person = |(_, (name, cursor)): (_, (String, Option<Anchor>))| Person {
            name,
            line: cursor.and_then(|cursor| self.position(&cursor)).map(line),
        };
        self.board.present().into_iter().map(person).collect()
    }

    fn edit<R>(&self, write: impl FnOnce(&mut Handle<'_, Board>) -> R) -> Result<(), JsError> {
        self.board.edit(write)?;
        Ok(())
    }

    /// Returns an anchor for a position of the text area, which counts in UTF-16.
    fn anchor(&self, at: usize) -> Option<Anchor> {
        self.board.read(|board| board.anchor(|board| Some(&board.notes), board.notes.at_utf16(at)?))
    }

    /// Returns the position of an anchor, in characters.
    fn position(&self, anchor: &Anchor) -> Option<usize> {
        self.board.read(|board| board.position(|board| Some(&board.notes), anchor))
    }
}

/// The state of the connection and of the edits, in words.
#[wasm_bindgen(getter_with_clone)]
#[derive(Debug)]
pub struct StatusView {
    pub connection: String,
    pub edits: String,
    /// The reason why the edits do not reach the node.
    pub error: Option<String>,
}

/// A card for JavaScript.
#[wasm_bindgen(getter_with_clone)]
#[derive(Debug)]
pub struct CardView {
    pub id: u64,
    pub title: String,
    pub column: u8,
    pub tags: Vec<String>,
}

impl CardView {
    fn new(id: u64, card: &Card) -> Self {
        CardView {
            id,
            title: card.title.get().cloned().unwrap_or_default(),
            column: card.column.get().copied().unwrap_or_default(),
            tags: card.tags.iter().cloned().collect(),
        }
    }
}

/// Another person on the board.
#[wasm_bindgen(getter_with_clone)]
#[derive(Debug)]
pub struct Person {
    pub name: String,
    /// The line of the notes in which the cursor is.
    pub line: Option<usize>,
}

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(js_name = reportError)]
    fn report_error(error: &JsValue);
}
