//! Rows as a Parquet file of one row group, and back. Pure.

use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::Compression;
use parquet::column::reader::get_typed_column_reader;
use parquet::data_type::{ByteArray, ByteArrayType, DataType, Int64Type};
use parquet::errors::{ParquetError, Result};
use parquet::file::properties::WriterProperties;
use parquet::file::reader::{FileReader as _, RowGroupReader, SerializedFileReader};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use parquet::schema::types::Type;

use crate::row::{COLUMNS, Column, Row};

fn schema() -> Result<Type> {
    let fields = COLUMNS.map(|(name, column)| match column {
        Column::Text(_) => format!("required binary {name} (STRING);"),
        Column::Number(_) => format!("required int64 {name};"),
    });
    parse_message_type(&format!("message event {{ {} }}", fields.concat()))
}

pub(crate) fn encode(mut rows: Vec<Row>) -> Result<Bytes> {
    let mut properties = WriterProperties::builder().set_compression(Compression::SNAPPY);
    for unique in ["id", "at_ms", "detail"] {
        properties = properties.set_column_dictionary_enabled(unique.into(), false);
    }
    let mut file =
        SerializedFileWriter::new(Vec::new(), Arc::new(schema()?), Arc::new(properties.build()))?;
    let mut group = file.next_row_group()?;
    for (_, column) in COLUMNS {
        let mut writer = group.next_column()?.expect("the schema is made of the columns");
        match column {
            Column::Text(field) => {
                let values = rows
                    .iter_mut()
                    .map(|row| ByteArray::from(std::mem::take(field(row)).into_bytes()));
                writer.typed::<ByteArrayType>().write_batch(&Vec::from_iter(values), None, None)?;
            }
            Column::Number(field) => {
                let values = rows.iter_mut().map(|row| *field(row));
                writer.typed::<Int64Type>().write_batch(&Vec::from_iter(values), None, None)?;
            }
        }
        writer.close()?;
    }
    group.close()?;
    Ok(file.into_inner()?.into())
}

/// Reads the wanted columns of a file that [`encode`] has made; the other fields stay empty.
pub(crate) fn decode(file: Bytes, is_wanted: fn(&str) -> bool) -> Result<Vec<Row>> {
    let file = SerializedFileReader::new(file)?;
    if file.num_row_groups() != 1
        || file.metadata().file_metadata().schema().get_fields() != schema()?.get_fields()
    {
        return Err(ParquetError::General("not a file of this export".to_owned()));
    }
    let (group, mut rows) = (file.get_row_group(0)?, Vec::new());
    for (at, (_, column)) in
        COLUMNS.into_iter().enumerate().filter(|(_, (name, _))| is_wanted(name))
    {
        match column {
            Column::Text(field) => {
                for (row, text) in read::<ByteArrayType>(&*group, at, &mut rows)? {
                    text.as_utf8()?.clone_into(field(row));
                }
            }
            Column::Number(field) => read::<Int64Type>(&*group, at, &mut rows)?
                .for_each(|(row, number)| *field(row) = number),
        }
    }
    Ok(rows)
}

/// The values of a column, each with its row.
fn read<'a, T: DataType>(
    group: &dyn RowGroupReader,
    at: usize,
    rows: &'a mut Vec<Row>,
) -> Result<impl Iterator<Item = (&'a mut Row, T::T)>> {
    let (count, mut values) = (usize::try_from(group.metadata().num_rows())?, Vec::new());
    get_typed_column_reader::<T>(group.get_column_reader(at)?).read_records(
        count,
        None,
        None,
        &mut values,
    )?;
    rows.resize_with(values.len(), Row::default);
    Ok(rows.iter_mut().zip(values))
}
