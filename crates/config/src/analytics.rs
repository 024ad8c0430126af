//! Values of the sections `analytics` and `export`.

use audience::Locator;
use export::ClickHouse;

use super::{
    Secret,
    sections::{Analytics, Export},
};

impl Analytics {
    /// Reads the database of locations, if one is set.
    ///
    /// # Errors
    /// What is wrong with the file.
    pub fn locator(&self) -> Result<Option<Locator>, String> {
        let Some(path) = &self.mmdb else { return Ok(None) };
        let wrong =
            |error| format!("cannot read {} as an unpacked .mmdb file: {error}", path.display());
        Locator::open(path.clone()).map(Some).map_err(wrong)
    }
}

impl Export {
    /// The table of ClickHouse, if a server is set.
    ///
    /// # Errors
    /// If its URL or certificates cannot be used.
    pub fn clickhouse(&self) -> Result<Option<ClickHouse>, export::Error> {
        let Some(url) = &self.clickhouse_url else { return Ok(None) };
        let password = self.clickhouse_password.as_ref().map_or("", Secret::reveal);
        ClickHouse::new(
            url,
            &self.clickhouse_table,
            &self.clickhouse_user,
            password,
            self.clickhouse_ca.clone(),
        )
        .map(Some)
    }
}
