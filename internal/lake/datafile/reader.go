package datafile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"moldau.dev/moldau/internal/lake/table"
	"moldau.dev/moldau/internal/objstore"
)

// tailSize is the number of bytes at the end of a file that Open reads. A small file needs no further request.
const tailSize = 512 << 10

// Reader reads a file that a Writer has written.
type Reader interface {
	// VisitKeys calls visit with each value of a top-level binary column that is not null, until visit returns false.
	// It reads no other column. The value is valid only during the call.
	VisitKeys(column string, visit func(key []byte) bool) error
	// CopyTo writes the rows to w, which must have the layout of the file. filter may be nil. CopyTo calls pace after
	// every few rows, and stops if that fails.
	CopyTo(w Writer, filter *Filter, pace func() error) error
}

// fileReader implements Reader.
type fileReader struct {
	url    string
	window *window
	file   *parquet.File
}

// Open reads the footer of a file. All later requests of the Reader also use ctx.
func Open(ctx context.Context, dir table.Directory, f *table.File) (Reader, error) {
	key, err := dir.Key(f.URL)
	if err != nil {
		return nil, err
	}
	r := &fileReader{url: f.URL, window: &window{ctx: ctx, store: dir.Store, key: key}}
	if err = r.window.load(max(f.Size-tailSize, 0), f.Size); err == nil {
		r.file, err = parquet.OpenFile(r.window, f.Size,
			parquet.SkipMagicBytes(true), parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true))
	}
	if err == nil && r.file.NumRows() != f.Rows {
		err = fmt.Errorf("it has %d rows instead of %d", r.file.NumRows(), f.Rows)
	}
	return r, r.describe(err)
}

func (r *fileReader) describe(err error) error {
	if err != nil {
		return fmt.Errorf("read %s: %w", r.url, err)
	}
	return nil
}

// loadChunks reads consecutive column chunks with one request.
func (r *fileReader) loadChunks(chunks []format.ColumnChunk) error {
	start := func(c *format.ColumnMetaData) int64 {
		if c.DictionaryPageOffset > 0 {
			return c.DictionaryPageOffset
		}
		return c.DataPageOffset
	}
	first, last := &chunks[0].MetaData, &chunks[len(chunks)-1].MetaData
	return r.describe(r.window.load(start(first), start(last)+last.TotalCompressedSize))
}

// leafOf returns the position among the leaves of a top-level column.
func (r *fileReader) leafOf(name string) (int, error) {
	leaf, ok := r.file.Schema().Lookup(name)
	if !ok {
		return 0, r.describe(fmt.Errorf("it has no column %s", name))
	}
	return leaf.ColumnIndex, nil
}

func (r *fileReader) VisitKeys(column string, visit func(key []byte) bool) error {
	leaf, err := r.leafOf(column)
	if err != nil {
		return err
	}
	for i, group := range r.file.RowGroups() {
		if err := r.loadChunks(r.file.Metadata().RowGroups[i].Columns[leaf : leaf+1]); err != nil {
			return err
		}
		if stopped, err := visitChunk(group.ColumnChunks()[leaf], visit); stopped || err != nil {
			return r.describe(err)
		}
	}
	return nil
}

func visitChunk(chunk parquet.ColumnChunk, visit func([]byte) bool) (stopped bool, _ error) {
	reader := parquet.NewColumnChunkValueReader(chunk)
	defer reader.Close()
	values, total := make([]parquet.Value, 256), int64(0)
	for {
		n, err := reader.ReadValues(values)
		total += int64(n)
		for _, v := range values[:n] {
			if !v.IsNull() && !visit(v.ByteArray()) {
				return true, nil
			}
		}
		if err != nil {
			return false, checkEnd(err, total, chunk.NumValues())
		}
	}
}

// checkEnd returns nil if err is the regular end after the expected number of rows.
func checkEnd(err error, read, expected int64) error {
	if !errors.Is(err, io.EOF) {
		return err
	}
	if read != expected {
		return fmt.Errorf("a row group ends after %d of %d rows", read, expected)
	}
	return nil
}

// Filter selects the rows whose value in a top-level binary column is null or passes Keep.
type Filter struct {
	Column string
	Keep   func(key []byte) bool
}

func (r *fileReader) CopyTo(w Writer, filter *Filter, pace func() error) error {
	if !slices.EqualFunc(r.file.Schema().Columns(), w.layout().parquet.Columns(), slices.Equal) {
		return r.describe(errors.New("its columns differ from those of its schema"))
	}
	keep := func(parquet.Row) bool { return true }
	if filter != nil {
		leaf, err := r.leafOf(filter.Column)
		if err != nil {
			return err
		}
		keep = func(row parquet.Row) bool {
			key := row[slices.IndexFunc(row, func(v parquet.Value) bool { return v.Column() == leaf })]
			return key.IsNull() || filter.Keep(key.ByteArray())
		}
	}
	chunk := &Row{columns: make([][]parquet.Value, len(w.layout().leaves))}
	write := func() error {
		if err := w.write(chunk); err != nil {
			return err
		}
		return pace()
	}
	for i, group := range r.file.RowGroups() {
		if err := r.loadChunks(r.file.Metadata().RowGroups[i].Columns); err != nil {
			return err
		}
		if err := r.copyGroup(group, keep, chunk, write); err != nil {
			return err
		}
	}
	return nil
}

// copyGroup adds the rows that pass keep to chunk, and calls write whenever that is full and at the end. It reads one
// row at a time, because the compressed size says little about the memory of a row. A dropped row counts toward the
// size of the chunk, because it shares its pages with the other rows.
func (r *fileReader) copyGroup(
	group parquet.RowGroup, keep func(parquet.Row) bool, chunk *Row, write func() error,
) error {
	reader := group.Rows()
	defer reader.Close()
	rows := make([]parquet.Row, 1)
	for total := int64(0); ; {
		n, readErr := reader.ReadRows(rows)
		total += int64(n)
		if n == 1 {
			isKept := keep(rows[0])
			for _, v := range rows[0] {
				chunk.size += valueSize + len(bytesOf(v))
				if isKept {
					chunk.columns[v.Column()] = append(chunk.columns[v.Column()], v)
				}
			}
		}
		if chunk.size >= chunkSize || readErr != nil && chunk.size > 0 {
			if err := write(); err != nil {
				return err
			}
		}
		if readErr != nil {
			return r.describe(checkEnd(readErr, total, group.NumRows()))
		}
	}
}

// window is an io.ReaderAt for an object. It keeps one range in memory, so that many small reads need one request.
type window struct {
	ctx   context.Context //nolint:containedctx // io.ReaderAt has no context.
	store objstore.Store
	key   string

	start int64
	data  []byte
}

// load makes the window include the range [start, end).
func (w *window) load(start, end int64) error {
	if start >= w.start && end <= w.start+int64(len(w.data)) {
		return nil
	}
	if start < 0 || end < start || end-start > objstore.MaxUnknownSize {
		return errors.New("its footer is damaged")
	}
	body, err := w.store.Open(w.ctx, w.key, start, end-start)
	if err != nil {
		return err
	}
	defer body.Close()
	w.start, w.data = start, slices.Grow(w.data[:0], int(end-start))[:end-start]
	if _, err = io.ReadFull(body, w.data); err != nil {
		w.data = w.data[:0]
		//nolint:errorlint // A caller must not mistake a truncated object for the regular end of its rows.
		return fmt.Errorf("bytes %d to %d: %v", start, end, err)
	}
	return nil
}

func (w *window) ReadAt(p []byte, position int64) (int, error) {
	if err := w.load(position, position+int64(len(p))); err != nil {
		return 0, err
	}
	return copy(p, w.data[position-w.start:]), nil
}
