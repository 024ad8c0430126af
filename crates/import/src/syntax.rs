//! The syntax that both servers share: directives with arguments and blocks, quotes, comments and includes.

use std::cell::Cell;
use std::io::{self, Read as _};
use std::iter::Peekable;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::str::Chars;

use base::text_file;

use crate::{Error, Note};

/// Bytes of all files together, and the depth of blocks and includes together.
const MAX_BYTES: u64 = 16 << 20;
const MAX_DEPTH: usize = 32;
/// Files of nginx itself, which hold no access rule and are often left behind when a configuration is copied.
const STANDARD_FILES: [&str; 7] = [
    "mime.types",
    "fastcgi_params",
    "fastcgi.conf",
    "fastcgi-php.conf",
    "proxy_params",
    "uwsgi_params",
    "options-ssl-nginx.conf",
];

/// `name args;` or `name args { children }`.
pub(crate) struct Directive {
    pub(crate) name: String,
    pub(crate) args: Vec<String>,
    block: Vec<Directive>,
    pub(crate) file: Rc<Path>,
    line: usize,
    is_used: Cell<bool>,
}

impl Directive {
    /// A directive that an environment variable sets.
    pub(crate) fn of_variable(variable: &str, name: &str, value: &str) -> Self {
        let (name, args) = (name.to_owned(), value.split_whitespace().map(Into::into).collect());
        let file = Path::new(variable).into();
        Self { name, args, block: Vec::new(), file, line: 0, is_used: false.into() }
    }

    /// The child with the name and the arguments of `block`, which is added if there is none.
    pub(crate) fn enter(&mut self, block: Self) -> &mut Self {
        let found = self.block.iter().position(|it| it.name == block.name && it.args == block.args);
        let index = found.unwrap_or(self.block.len());
        self.block.extend(found.is_none().then_some(block));
        &mut self.block[index]
    }

    /// Adds `child` in place of those with its name.
    pub(crate) fn replace(&mut self, child: Self) {
        self.block.retain(|it| it.name != child.name);
        self.block.push(child);
    }

    pub(crate) fn children(&self) -> &[Self] {
        &self.block
    }

    /// An argument; empty if there are fewer.
    pub(crate) fn arg(&self, index: usize) -> &str {
        self.args.get(index).map_or("", String::as_str)
    }

    /// The children with this name. They count as used, but their own children do not.
    pub(crate) fn all<'a>(&'a self, name: &'a str) -> impl DoubleEndedIterator<Item = &'a Self> {
        self.block.iter().filter(move |child| child.name == name).map(Self::used)
    }

    /// The first of [`Self::all`].
    pub(crate) fn get<'a>(&'a self, name: &'a str) -> Option<&'a Self> {
        self.all(name).next()
    }

    /// Whether the child `name` says `on`.
    pub(crate) fn is_on(&self, name: &str) -> bool {
        self.get(name).is_some_and(|flag| flag.arg(0) == "on")
    }

    /// It and all directives below it. None counts as used.
    pub(crate) fn tree(&self) -> Vec<&Self> {
        [self].into_iter().chain(self.block.iter().flat_map(Self::tree)).collect()
    }

    pub(crate) fn used(&self) -> &Self {
        self.is_used.set(true);
        self
    }

    pub(crate) fn is_used(&self) -> bool {
        self.is_used.get()
    }

    pub(crate) fn note(&self, text: impl std::fmt::Display) -> Note {
        Note {
            file: self.file.to_path_buf(),
            line: self.line,
            text: format!("{}: {text}", self.name),
        }
    }
}

/// Reads a file as the block of a directive without a name. An `include` stays only if it matches no file.
pub(crate) fn read(file: &Path, env: &[(String, String)]) -> Result<Directive, Error> {
    let folder = file.parent().unwrap_or(Path::new(""));
    let block = Reader { folder, env, left_bytes: MAX_BYTES }.file(file, 0)?;
    let (name, args) = Default::default();
    Ok(Directive { name, args, block, file: file.into(), line: 1, is_used: true.into() })
}

struct Reader<'a> {
    folder: &'a Path,
    env: &'a [(String, String)],
    left_bytes: u64,
}

impl Reader<'_> {
    fn file(&mut self, path: &Path, depth: usize) -> Result<Vec<Directive>, Error> {
        let mut bytes = Vec::new();
        let read = std::fs::File::open(path)
            .and_then(|file| file.take(self.left_bytes).read_to_end(&mut bytes));
        // An empty file costs something too, so that includes cannot multiply without a bound.
        self.left_bytes = self.left_bytes.saturating_sub(bytes.len().max(1024) as u64);
        let too_large = || io::Error::other("the configuration is larger than 16 MiB");
        read.and_then(|_| if self.left_bytes == 0 { Err(too_large()) } else { Ok(()) })
            .map_err(|source| Error::Read { path: path.to_owned(), source })?;
        // Neither server decodes its file, so comments come in any encoding.
        let text = text_file::decode(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes));
        let text = text.trim_start_matches('\u{feff}');
        self.block(
            &mut Lexer { rest: text.chars().peekable(), file: path.into(), line: 1 },
            depth,
            false,
        )
    }

    fn block(
        &mut self,
        lexer: &mut Lexer<'_>,
        depth: usize,
        is_nested: bool,
    ) -> Result<Vec<Directive>, Error> {
        if depth > MAX_DEPTH {
            return Err(lexer
                .error("blocks or includes are nested too deeply; does a file include itself?"));
        }
        let (mut block, mut words, mut line) = (Vec::new(), Vec::new(), 0);
        loop {
            let end = match lexer.token()? {
                Token::Word(word) => {
                    line = if words.is_empty() { lexer.line } else { line };
                    words.push(self.expand(word));
                    continue;
                }
                Token::End(end) => end,
            };
            let (name, children) = match (end, words.first()) {
                (Some('}'), None) if is_nested => return Ok(block),
                (None, None) if !is_nested => return Ok(block),
                (Some(';'), Some(_)) => (words.remove(0), Vec::new()),
                (Some('{'), Some(name)) if name.ends_with("_lua_block") => {
                    (words.remove(0), lexer.skip_lua()?)
                }
                (Some('{'), Some(_)) => (words.remove(0), self.block(lexer, depth + 1, true)?),
                (Some('}') | None, Some(_)) => {
                    return Err(lexer.error("a directive lacks its \";\""));
                }
                (Some(end), _) => return Err(lexer.error(format!("unexpected \"{end}\""))),
                (None, None) => return Err(lexer.error("a block lacks its \"}\"")),
            };
            let (args, file) = (std::mem::take(&mut words), Rc::clone(&lexer.file));
            let directive =
                Directive { name, args, block: children, file, line, is_used: false.into() };
            match &*directive.name {
                "include" => block.extend(self.include(directive, depth)?),
                _ => block.push(directive),
            }
        }
    }

    fn include(&mut self, directive: Directive, depth: usize) -> Result<Vec<Directive>, Error> {
        let (mut included, mut is_found) = (Vec::new(), false);
        for pattern in &directive.args {
            let files = self.matches(pattern);
            let is_optional = pattern.contains(['*', '?', '['])
                || STANDARD_FILES.iter().any(|it| pattern.ends_with(it));
            if files.is_empty() && !is_optional {
                return Err(Error::Syntax(
                    directive.note(format!("{pattern} does not exist, and may hold access rules")),
                ));
            }
            is_found |= !files.is_empty();
            for file in files {
                included.extend(self.file(&file, depth + 1)?);
            }
        }
        Ok(if is_found { included } else { vec![directive] })
    }

    /// The files of a pattern. In a copy of another machine's folder, they lie at the end of their absolute path.
    fn matches(&self, pattern: &str) -> Vec<PathBuf> {
        let folder = PathBuf::from(glob::Pattern::escape(&self.folder.to_string_lossy()));
        let is_wildcard = |tail: &str| !tail.contains('/') && tail.contains('*');
        let tails = pattern.match_indices('/').map(|(at, _)| &pattern[at + 1..]);
        let tails = tails.filter(|tail| pattern.starts_with('/') && !is_wildcard(tail));
        let files = |pattern: &str| {
            let options = glob::MatchOptions {
                require_literal_leading_dot: true,
                ..glob::MatchOptions::new()
            };
            let found = glob::glob_with(&folder.join(pattern).to_string_lossy(), options);
            Vec::from_iter(found.into_iter().flatten().flatten().filter(|path| !path.is_dir()))
        };
        [pattern]
            .into_iter()
            .chain(tails)
            .map(files)
            .find(|files| !files.is_empty())
            .unwrap_or_default()
    }

    /// Replaces `${NAME}`, and a word that is `$NAME`. The variables of nginx itself are in lower case.
    fn expand(&self, word: String) -> String {
        if !word.contains('$') {
            return word;
        }
        let variables = self.env.iter().filter(|(name, _)| !name.contains(char::is_lowercase));
        variables.fold(word, |word, (name, value)| match word.strip_prefix('$') {
            Some(whole) if whole == name => value.clone(),
            _ => word.replace(&format!("${{{name}}}"), value),
        })
    }
}

enum Token {
    Word(String),
    /// `;`, `{`, `}`, or the end of the file.
    End(Option<char>),
}

struct Lexer<'a> {
    rest: Peekable<Chars<'a>>,
    file: Rc<Path>,
    line: usize,
}

impl Lexer<'_> {
    fn next(&mut self) -> Option<char> {
        self.rest.next().inspect(|character| self.line += usize::from(*character == '\n'))
    }

    fn token(&mut self) -> Result<Token, Error> {
        loop {
            match self.next() {
                Some('#') => self.skip_line(),
                Some(space) if space.is_ascii_whitespace() => {}
                end @ (None | Some(';' | '{' | '}')) => return Ok(Token::End(end)),
                Some(quote @ ('"' | '\'')) => return self.quoted(quote).map(Token::Word),
                Some(first) => return Ok(Token::Word(self.bare(first))),
            }
        }
    }

    fn bare(&mut self, first: char) -> String {
        let mut word = String::from(first);
        loop {
            let (is_escaped, is_variable) = (word.ends_with('\\'), word.ends_with('$'));
            let continues = |next: &char| match next {
                ';' => is_escaped,
                '{' => is_escaped || is_variable,
                _ => !next.is_ascii_whitespace(),
            };
            let Some(next) = self.rest.next_if(continues) else { return word };
            word.push(next);
        }
    }

    fn quoted(&mut self, quote: char) -> Result<String, Error> {
        let (mut word, unclosed) = (String::new(), self.line);
        while let Some(character) = self.next() {
            match character {
                '\\' => word
                    .push(self.rest.next_if(|it| matches!(it, '"' | '\'' | '\\')).unwrap_or('\\')),
                _ if character == quote => return Ok(word),
                _ => word.push(character),
            }
        }
        self.line = unclosed;
        Err(self.error("a quote is not closed"))
    }

    fn skip_line(&mut self) {
        while self.rest.next_if(|character| *character != '\n').is_some() {}
    }

    fn skip_lua(&mut self) -> Result<Vec<Directive>, Error> {
        let mut depth = 1_usize;
        while depth > 0 {
            match self.next().ok_or_else(|| self.error("a Lua block lacks its \"}\""))? {
                '{' => depth += 1,
                '}' => depth -= 1,
                '-' if self.rest.peek() == Some(&'-') => self.skip_line(),
                quote @ ('"' | '\'') => drop(self.quoted(quote)?),
                _ => {}
            }
        }
        Ok(Vec::new())
    }

    fn error(&self, text: impl Into<String>) -> Error {
        Error::Syntax(Note { file: self.file.to_path_buf(), line: self.line, text: text.into() })
    }
}
