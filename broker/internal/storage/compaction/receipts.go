package compaction

import (
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/queueheader"
	"moldau.dev/moldau/internal/kafka/record"
)

// In a delay topic (ADR 26), a receipt is a tombstone that names the offset of a delivered record. It deletes the
// records with its key only up to that offset, because a client may have reused the key just before the receipt was
// appended. A record without a key stays until it has a receipt.

// maxReceipts is the number of receipts at which a Pass ends. They take about 25 MiB.
const maxReceipts = 900_000

// receiptKey identifies a key, or the offset of a record without a key.
func (p *Pass) receiptKey(key []byte, offset kafka.Offset) entry {
	if key == nil {
		return entry{high: uint64(offset), offsetPlusOne: 1} // That field is 0 in a digest.
	}
	return p.latest.digest(key)
}

// index adds a record to the offset map or to the receipts. It returns false if there is no room.
func (p *Pass) index(r *record.Record, offset kafka.Offset) bool {
	delivered, isReceipt := queueheader.ParseReceipt(r)
	if !isReceipt || !p.o.HasReceipts {
		return r.Key == nil || p.latest.put(r.Key, offset)
	}
	if len(p.receipts) == maxReceipts {
		return false
	}
	p.receipts[p.receiptKey(r.Key, delivered)] = delivered
	return true
}

// hasReceipt reports whether an indexed receipt deletes a record.
func (p *Pass) hasReceipt(key []byte, offset kafka.Offset) bool {
	if len(p.receipts) == 0 {
		return false
	}
	delivered, ok := p.receipts[p.receiptKey(key, offset)]
	return ok && offset <= delivered
}
