package offline

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"unicode/utf8"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/record"
)

// dumpBatches dumps a .log file or a metadata snapshot.
func (d *dumper) dumpBatches(ctx context.Context) error {
	win, err := openWindow(d.fs, d.path)
	if err != nil {
		return err
	}
	defer win.close()
	w := walker{window: win, report: d.report}
	return w.walk(ctx, func(b *batch) error {
		d.emitEntry(headerOf(b))
		if d.err != nil {
			return d.err
		}
		d.checkAndEmitRecords(b)
		return d.err
	})
}

// checkAndEmitRecords reports the problems of a batch, and emits its records if DumpOptions.Records is set.
func (d *dumper) checkAndEmitRecords(b *batch) {
	switch {
	case !b.isValid():
		d.report(newChecksumFinding(d.path, b))
		return
	case b.Magic != record.Magic:
		if d.Records {
			d.report(newFinding(codeOldMagic, d.path, "magic %d", b.Magic).withPosition(b.position).
				withOffset(int64(b.Offset)))
		}
		return
	case b.data == nil:
		d.report(newFinding(codeLargeBatch, d.path, "%d bytes", b.Size).withPosition(b.position).
			withOffset(int64(b.Offset)))
		return
	}
	v2 := record.Batch(b.data)
	if err := v2.Check(); err != nil {
		d.report(newFinding(codeBatchHeader, d.path, "%s", errorReason(err)).withPosition(b.position).
			withOffset(int64(b.Offset)))
		return
	}
	if !d.Records || b.isReference() {
		return
	}
	for r, err := range v2.Records(record.DefaultMaxDecompressed) {
		if err != nil {
			d.report(newFinding(codeRecord, d.path, "%s", errorReason(err)).withPosition(b.position).
				withOffset(int64(b.Offset)))
			return
		}
		d.emitEntry(d.newRecordEntry(b, v2, &r))
		if d.err != nil {
			return
		}
	}
}

// headerOf converts the header of a batch of any message format version to a Batch entry.
func headerOf(b *batch) *Batch {
	e := &Batch{
		Type:                 "batch",
		BaseOffset:           int64(b.Offset),
		LastOffset:           int64(b.Offset),
		Count:                1,
		Position:             b.position,
		Size:                 int64(b.Size),
		Magic:                b.Magic,
		PartitionLeaderEpoch: int32(kafka.NoLeaderEpoch),
		ProducerID:           int64(kafka.NoProducerID),
		ProducerEpoch:        int16(kafka.NoProducerEpoch),
		BaseSequence:         kafka.NoSequence,
		LastSequence:         kafka.NoSequence,
		TimestampType:        "NoTimestampType",
		BaseTimestamp:        record.NoTimestamp,
		MaxTimestamp:         record.NoTimestamp,
		CRC:                  b.stored,
		IsValid:              b.isValid(),
	}
	if b.Magic != record.Magic {
		const attributesAt, timestampAt = 17, 18
		attributes := b.header[attributesAt]
		e.Compression = compress.Codec(attributes & 7).String()
		if b.Magic == 1 {
			e.TimestampType = record.TimestampType(attributes >> 3 & 1).String()
			e.MaxTimestamp = int64(binary.BigEndian.Uint64(b.header[timestampAt:]))
			e.BaseTimestamp = e.MaxTimestamp
		}
		return e
	}
	v2 := b.v2()
	e.LastOffset = int64(v2.LastOffset())
	e.Count = v2.Count()
	e.PartitionLeaderEpoch = int32(v2.LeaderEpoch())
	e.ProducerID = int64(v2.ProducerID())
	e.ProducerEpoch = int16(v2.ProducerEpoch())
	e.BaseSequence = v2.BaseSequence()
	e.LastSequence = v2.LastSequence()
	e.IsTransactional = v2.IsTransactional()
	e.IsControl = v2.IsControl()
	e.Compression = v2.Codec().String()
	e.TimestampType = v2.TimestampType().String()
	e.BaseTimestamp = v2.BaseTimestamp()
	e.MaxTimestamp = v2.MaxTimestamp()
	if b.isReference() {
		e.Compression = "unknown"
		e.Reference = referenceOf(b.data)
	}
	if horizon, ok := v2.DeleteHorizon(); ok {
		e.DeleteHorizonMs = &horizon
	}
	return e
}

func (d *dumper) newRecordEntry(b *batch, v2 record.Batch, r *record.Record) *Record {
	e := &Record{
		Type:      "record",
		Offset:    int64(v2.Offset(r)),
		Timestamp: v2.Timestamp(r),
		Sequence:  kafka.NoSequence,
		KeySize:   sizeOf(r.Key),
		ValueSize: sizeOf(r.Value),
	}
	if v2.BaseSequence() != kafka.NoSequence && r.OffsetDelta >= 0 {
		e.Sequence = record.AddSequence(v2.BaseSequence(), r.OffsetDelta)
	}
	for _, h := range r.Headers {
		value, encoding := encodeText(h.Value)
		e.Headers = append(e.Headers, Header{Key: h.Key, Value: value, ValueEncoding: encoding})
	}
	var err error
	switch {
	case v2.IsControl():
		e.Control, e.Decoded, err = decodeControl(r.Key, r.Value)
	default:
		e.Decoded, err = decodeRecord(d.Topic, r.Key, r.Value, d.Secrets)
	}
	if err != nil {
		code := codeRecord
		switch {
		case v2.IsControl():
			code = codeControl
		case d.Topic == kafka.ClusterMetadataTopic:
			code = codeMetaRecord
		}
		d.report(newFinding(code, d.path, "%v", err).withSeverity(Warning).withPosition(b.position).
			withOffset(e.Offset))
	}
	if e.Decoded == nil {
		e.Key, e.KeyEncoding = encodeText(r.Key)
		e.Value, e.ValueEncoding = encodeText(r.Value)
	}
	return e
}

func sizeOf(b []byte) int {
	if b == nil {
		return -1
	}
	return len(b)
}

// encodeText returns b as a string, base64-encoded if it is not valid UTF-8. It returns nil if b is nil.
func encodeText(b []byte) (s *string, encoding string) {
	if b == nil {
		return nil, ""
	}
	if utf8.Valid(b) {
		v := string(b)
		return &v, ""
	}
	v := base64.StdEncoding.EncodeToString(b)
	return &v, "base64"
}
