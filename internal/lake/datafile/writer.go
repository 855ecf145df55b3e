package datafile

import (
	"bytes"
	"context"
	"errors"
	"io"

	"github.com/apache/iceberg-go"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"moldau.dev/moldau/internal/lake/table"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/schema/parquetfile"
)

const (
	// TargetSize is the size in bytes at which a Writer begins the next file.
	TargetSize = 128 << 20
	// smallUpload is the size in bytes up to which a file is uploaded only when it is complete.
	smallUpload = 1 << 20
	// maxStatisticsID is the highest field ID for which manifests have statistics. It keeps them small for wide tables.
	maxStatisticsID = 100
	// maxBoundSize is the length in bytes of the longest string that manifests have as a lower or upper bound.
	maxBoundSize = 40
)

// maxGroupData is the size in bytes of the strings and list elements at which a row group ends, however well they
// compress. A reader holds a page and a dictionary of each column, so only the row group limits its memory. Tests lower
// the value.
var maxGroupData = 64 << 20

// Target describes the files that a Writer creates.
type Target struct {
	Dir    table.Directory
	Draft  *table.Draft
	Layout *Layout
	Spec   *iceberg.PartitionSpec
	// Partition maps the IDs of the spec's fields to their values.
	Partition map[int]any
	// EqualityField is the ID of the key column for equality delete files, and 0 for data files.
	EqualityField int
}

// Writer writes the rows of one table partition to as many files as they need. It must be ended with Close or Abort.
type Writer interface {
	// Close completes the last file, and returns all files. They are durable.
	Close() ([]iceberg.DataFile, error)
	// Abort discards the unfinished file. It does nothing after Close.
	Abort()

	layout() *Layout
	write(chunk *Row) error
}

// fileWriter implements Writer.
type fileWriter struct {
	ctx     context.Context //nolint:containedctx // An upload continues between the calls.
	target  Target
	files   []iceberg.DataFile
	options []parquet.WriterOption

	// file and upload are nil between two files.
	file   *parquet.GenericWriter[any]
	upload *upload
	url    string
	// ranges holds the range of each leaf in the file, if the leaf is a string that has statistics.
	ranges []stringRange

	// group is nil between two row groups. It is never reused, because each of its columns retains its largest buffers.
	group *parquet.ConcurrentRowGroupWriter
	// groupData is the size of group as maxGroupData counts it.
	groupData int
}

// stringRange holds the least and the greatest of some strings, each cut off after maxBoundSize+1 bytes. Both are nil
// if there was no string.
type stringRange struct{ least, greatest []byte }

func (r *stringRange) add(s []byte) {
	s = s[:min(len(s), maxBoundSize+1)]
	if r.least == nil || bytes.Compare(s, r.least) < 0 {
		r.least = append([]byte{}, s...)
	}
	if bytes.Compare(s, r.greatest) > 0 {
		r.greatest = append(r.greatest[:0], s...)
	}
}

// NewWriter returns a writer whose uploads use ctx. It creates no file unless it receives a row.
func NewWriter(ctx context.Context, target Target) Writer {
	var byteColumns [][]string
	for _, c := range target.Layout.leaves {
		if c.hasBytes() {
			byteColumns = append(byteColumns, c.path)
		}
	}
	options := parquetfile.WriterOptions(target.Layout.parquet, new(parquetfile.FastSnappy), "lake", byteColumns)
	return &fileWriter{ctx: ctx, target: target, options: options}
}

func (w *fileWriter) layout() *Layout { return w.target.Layout }

// write moves the rows of chunk to the current file, and then ends the row group or the file if it is large enough.
func (w *fileWriter) write(chunk *Row) error {
	defer chunk.reset()
	if len(chunk.columns[0]) == 0 {
		return nil
	}
	if w.file == nil {
		if err := w.beginFile(); err != nil {
			return err
		}
	}
	if w.group == nil {
		w.group, w.groupData = w.file.BeginRowGroup(), 0
	}
	for i, column := range w.group.ColumnWriters() {
		w.measure(w.target.Layout.leaves[i], chunk.columns[i])
		if _, err := column.WriteRowValues(chunk.columns[i]); err != nil {
			return err
		}
	}
	switch size := w.group.Size(); {
	case w.file.Size()+size >= TargetSize:
		return w.endFile()
	case size >= parquetfile.RowGroupSize || w.groupData >= maxGroupData:
		return w.endGroup()
	}
	return nil
}

// measure adds the values of a leaf to w.groupData and w.ranges.
func (w *fileWriter) measure(c *column, values []parquet.Value) {
	const elementSize = 8
	if c.repetition > 0 {
		w.groupData += elementSize * len(values)
	}
	if !c.hasBytes() {
		return
	}
	hasRange := c.hasStatistics() && c.Type == iceberg.PrimitiveTypes.String
	for _, v := range values {
		w.groupData += len(bytesOf(v))
		if hasRange && !v.IsNull() {
			w.ranges[c.first].add(v.ByteArray())
		}
	}
}

func (w *fileWriter) endGroup() (err error) {
	if w.group != nil {
		_, err = w.group.Commit()
		w.group = nil
	}
	return err
}

func (w *fileWriter) beginFile() error {
	layout := w.target.Layout
	w.url = w.target.Draft.NewFile(layout.SchemaID())
	key, err := w.target.Dir.Key(w.url)
	if err != nil {
		return err
	}
	w.upload = &upload{ctx: w.ctx, store: w.target.Dir.Store, key: key}
	w.file, w.ranges = parquet.NewGenericWriter[any](w.upload, w.options...), make([]stringRange, len(layout.leaves))
	return nil
}

func (w *fileWriter) endFile() error {
	err := w.endGroup()
	if err == nil {
		err = w.file.Close()
	}
	err = w.upload.finish(err)
	file, size := w.file, w.upload.size
	w.file, w.upload = nil, nil
	if err != nil {
		return err
	}
	footer := file.File().Metadata()
	content := iceberg.EntryContentData
	if w.target.EqualityField != 0 {
		content = iceberg.EntryContentEqDeletes
	}
	builder, err := iceberg.NewDataFileBuilder(*w.target.Spec, content, w.url, iceberg.ParquetFile, w.target.Partition,
		nil, nil, footer.NumRows, size)
	if err != nil {
		return err
	}
	if w.target.EqualityField != 0 {
		builder.EqualityFieldIDs([]int{w.target.EqualityField})
	}
	w.addStatistics(builder, footer.RowGroups)
	w.files = append(w.files, builder.Build())
	return nil
}

func (w *fileWriter) Close() ([]iceberg.DataFile, error) {
	if w.file != nil {
		if err := w.endFile(); err != nil {
			return nil, err
		}
	}
	return w.files, nil
}

func (w *fileWriter) Abort() {
	if w.file != nil {
		_ = w.upload.finish(errors.New("the file was abandoned")) // The result is that same error.
		w.file, w.upload, w.group = nil, nil, nil
	}
}

// hasBytes reports whether a leaf holds strings of characters or bytes.
func (c *column) hasBytes() bool {
	switch c.Type.(type) {
	case iceberg.StringType, iceberg.BinaryType, iceberg.FixedType:
		return true
	}
	return false
}

// hasStatistics reports whether manifests have statistics for a leaf.
func (c *column) hasStatistics() bool { return c.repetition == 0 && c.ID <= maxStatisticsID }

// addStatistics copies the counts and bounds of a file's columns to its manifest entry, so that queries can skip it.
func (w *fileWriter) addStatistics(builder *iceberg.DataFileBuilder, groups []format.RowGroup) {
	values, nulls, lower, upper := map[int]int64{}, map[int]int64{}, map[int][]byte{}, map[int][]byte{}
	for i, c := range w.target.Layout.leaves {
		if !c.hasStatistics() {
			continue
		}
		for _, g := range groups {
			values[c.ID] += g.Columns[i].MetaData.NumValues
			nulls[c.ID] += g.Columns[i].MetaData.Statistics.NullCount
		}
		if least, greatest, ok := w.bounds(c, groups); ok {
			lower[c.ID], upper[c.ID] = least, greatest
		}
	}
	builder.ValueCounts(values).NullValueCounts(nulls).LowerBoundValues(lower).UpperBoundValues(upper)
}

// bounds returns the least and the greatest value of a leaf. It returns false for types that Parquet and Iceberg
// serialize or order differently.
func (w *fileWriter) bounds(c *column, groups []format.RowGroup) (least, greatest []byte, ok bool) {
	var physical parquet.Type
	switch c.Type.(type) {
	case iceberg.Int32Type, iceberg.DateType:
		physical = parquet.Int32Type
	case iceberg.Int64Type, iceberg.TimeType, iceberg.TimestampType, iceberg.TimestampTzType:
		physical = parquet.Int64Type
	case iceberg.StringType:
		r := w.ranges[c.first]
		return r.least, r.greatest, len(r.least) > 0 && max(len(r.least), len(r.greatest)) <= maxBoundSize
	default:
		return nil, nil, false
	}
	less := func(a, b []byte) bool {
		return physical.Compare(physical.Kind().Value(a), physical.Kind().Value(b)) < 0
	}
	for _, g := range groups {
		chunk := &g.Columns[c.first].MetaData
		s := &chunk.Statistics
		switch {
		case s.NullCount == chunk.NumValues:
			continue
		case len(s.MinValue) == 0 || len(s.MaxValue) == 0:
			return nil, nil, false
		}
		if least == nil || less(s.MinValue, least) {
			least = s.MinValue
		}
		if greatest == nil || less(greatest, s.MaxValue) {
			greatest = s.MaxValue
		}
	}
	return bytes.Clone(least), bytes.Clone(greatest), least != nil
}

// upload is an io.Writer that creates an object. It streams a large object. It keeps a small one until the end, because
// the store needs a large buffer for an object of unknown size.
type upload struct {
	ctx   context.Context //nolint:containedctx // io.Writer has no context.
	store objstore.Store
	key   string
	size  int64

	buffer []byte
	// pipe and result are nil until the object is known to be large.
	pipe   *io.PipeWriter
	result chan error
}

func (u *upload) Write(p []byte) (int, error) {
	u.size += int64(len(p))
	if u.size <= smallUpload {
		u.buffer = append(u.buffer, p...)
		return len(p), nil
	}
	if u.pipe == nil {
		var rest *io.PipeReader
		rest, u.pipe = io.Pipe()
		u.result = make(chan error, 1)
		go func() {
			err := u.store.Create(u.ctx, u.key, io.MultiReader(bytes.NewReader(u.buffer), rest), objstore.UnknownSize)
			rest.CloseWithError(err)
			u.result <- err
		}()
	}
	return u.pipe.Write(p)
}

// finish makes the object visible if failure is nil, and discards it otherwise.
func (u *upload) finish(failure error) error {
	if u.pipe != nil {
		u.pipe.CloseWithError(failure)
		if err := <-u.result; failure == nil {
			return err
		}
	} else if failure == nil {
		return u.store.Create(u.ctx, u.key, bytes.NewReader(u.buffer), u.size)
	}
	return failure
}
