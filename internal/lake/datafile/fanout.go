package datafile

import (
	"context"
	"fmt"
	"strings"

	"github.com/apache/iceberg-go"
	"github.com/parquet-go/parquet-go"

	"moldau.dev/moldau/internal/lake/columns"
)

const (
	// maxOpenFiles is the number of files that a FanOut streams at the same time.
	maxOpenFiles = 4
	// chunkSize is the memory in bytes of the rows that are passed to an open file at once.
	chunkSize = 128 << 10
	// maxPendingSize is the memory in bytes for the rows of all partitions that have no open file.
	maxPendingSize = 24 << 20
	// maxPartitionFields is the maximum number of fields in a partition spec.
	maxPartitionFields = 8
	// maxPartitionValue is the maximum length in bytes of a partition value. Manifests repeat it for each file.
	maxPartitionValue = 1024
)

// FanOut writes rows to the files of their table partitions, with bounded memory for any number of partitions.
//
// Only a limited number of partitions have an open file. The rows of the other partitions are buffered. When these
// rows reach maxPendingSize, all files are completed, and the FanOut starts again. The caller must end it with
// Flush or Abort.
type FanOut interface {
	// Check returns an error if a partition value of the row is too long.
	Check(r *Row) error
	// Write adds a row from an Encoder of the target's layout. The row must have passed Check. The caller may reuse r,
	// but must not modify the byte slices that were encoded.
	Write(r *Row) error
	// Files returns about the number of files that Flush would return.
	Files() int
	// Flush completes all files, and returns them.
	Flush() ([]iceberg.DataFile, error)
	// Abort discards the unfinished files. It does nothing after a successful Flush.
	Abort()
}

// fanOut implements FanOut.
type fanOut struct {
	ctx    context.Context //nolint:containedctx // Uploads continue between the calls.
	target Target
	fields []partitionField

	partitions map[partitionKey]*partition
	// last is the partition of the previous row, or nil.
	last *partition
	// open is the number of partitions that have a writer, and pendingSize is the sum of partition.size.
	open, pendingSize int
	files             []iceberg.DataFile
}

type partitionField struct {
	iceberg.PartitionField
	source *column
}

// partitionKey holds the value of each partition field. All of these literals are comparable.
type partitionKey [maxPartitionFields]iceberg.Literal

type partition struct {
	key partitionKey
	// pending holds the rows that have not been passed to writer yet.
	pending Row
	writer  Writer
}

// NewFanOut returns a FanOut whose uploads use ctx. It ignores target.Partition.
func NewFanOut(ctx context.Context, target Target) (FanOut, error) {
	f := &fanOut{ctx: ctx, target: target, partitions: map[partitionKey]*partition{}}
	for i, field := range target.Spec.Fields() {
		source := target.Layout.leafByID(field.SourceID())
		if i >= maxPartitionFields || source == nil || !columns.CanPartition(field.Transform, source.Type) {
			return nil, fmt.Errorf("cannot write the partition field %s", field.Name)
		}
		f.fields = append(f.fields, partitionField{field, source})
	}
	return f, nil
}

func (f *fanOut) Check(r *Row) error {
	for i := range f.fields {
		field := &f.fields[i]
		if len(bytesOf(r.columns[field.source.first][0])) <= maxPartitionValue {
			continue
		}
		if value, _ := field.valueOf(r).(iceberg.StringLiteral); len(value) > maxPartitionValue {
			return fmt.Errorf("the partition value has more than %d bytes: use truncate(100, %[2]s) or "+
				"bucket(16, %[2]s) in iceberg.partition.by", maxPartitionValue, strings.Join(field.source.path, "."))
		}
	}
	return nil
}

func (f *fanOut) Write(r *Row) error {
	var key partitionKey
	for i := range f.fields {
		key[i] = f.fields[i].valueOf(r)
	}
	p := f.last
	if p == nil || p.key != key {
		p = f.partitions[key]
		if p == nil {
			p = &partition{key: key, pending: Row{columns: make([][]parquet.Value, len(r.columns))}}
			f.partitions[key] = p
		}
		f.last = p
	}
	for i, values := range r.columns {
		p.pending.columns[i] = append(p.pending.columns[i], values...)
	}
	p.pending.size += r.size
	f.pendingSize += r.size
	if p.pending.size >= chunkSize && (p.writer != nil || f.open < maxOpenFiles) {
		return f.drain(p)
	}
	if f.pendingSize >= maxPendingSize {
		return f.completeFiles()
	}
	return nil
}

// valueOf returns the field's value for a row, or nil for null.
func (f *partitionField) valueOf(r *Row) iceberg.Literal {
	v := r.columns[f.source.first][0]
	if v.IsNull() {
		return nil
	}
	var source iceberg.Literal
	switch f.source.Type.(type) {
	case iceberg.BooleanType:
		source = iceberg.BoolLiteral(v.Boolean())
	case iceberg.Int32Type:
		source = iceberg.Int32Literal(v.Int32())
	case iceberg.Int64Type:
		source = iceberg.Int64Literal(v.Int64())
	case iceberg.StringType:
		source = iceberg.StringLiteral(v.ByteArray())
	case iceberg.DateType:
		source = iceberg.DateLiteral(v.Int32())
	case iceberg.TimeType:
		source = iceberg.TimeLiteral(v.Int64())
	case iceberg.TimestampType, iceberg.TimestampTzType:
		source = iceberg.TimestampLiteral(v.Int64())
	default: // The transform is bucket, which hashes binary, fixed and UUID values alike.
		source = iceberg.BinaryLiteral(v.ByteArray())
	}
	return f.Transform.Apply(iceberg.Optional[iceberg.Literal]{Val: source, Valid: true}).Val
}

// drain passes the pending rows of a partition to its writer.
func (f *fanOut) drain(p *partition) error {
	if p.pending.size == 0 {
		return nil
	}
	if p.writer == nil {
		target := f.target
		target.Partition = map[int]any{}
		for i, field := range f.fields {
			target.Partition[field.FieldID] = nil
			if p.key[i] != nil {
				target.Partition[field.FieldID] = p.key[i].Any()
			}
		}
		p.writer = NewWriter(f.ctx, target)
		f.open++
	}
	f.pendingSize -= p.pending.size
	return p.writer.write(&p.pending)
}

func (f *fanOut) completeFiles() error {
	for key, p := range f.partitions {
		if err := f.drain(p); err != nil {
			return err
		}
		files, err := p.writer.Close()
		if err != nil {
			return err
		}
		f.files = append(f.files, files...)
		delete(f.partitions, key)
	}
	f.last, f.open = nil, 0
	return nil
}

func (f *fanOut) Files() int { return len(f.files) + len(f.partitions) }

func (f *fanOut) Flush() ([]iceberg.DataFile, error) {
	err := f.completeFiles()
	return f.files, err
}

func (f *fanOut) Abort() {
	for _, p := range f.partitions {
		if p.writer != nil {
			p.writer.Abort()
		}
	}
}
