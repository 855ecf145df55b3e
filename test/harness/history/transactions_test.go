package history

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The transaction under test writes record p to a non-compacted topic, writes record c to a compacted topic, and
// commits offset o. P and C are later records with the same keys, and d is a duplicate of p. Each case lists the
// letters that are visible to a consumer.
func TestCheckerDetectsTransactionAnomalies(t *testing.T) {
	for _, c := range []struct {
		state         txnState
		visible, want string
	}{
		{committed, "pco", ""},
		{committed, "poPC", ""},
		{inDoubt, "pco", ""},
		{inDoubt, "", ""},
		{inDoubt, "PC", ""},
		{uncommitted, "", ""},
		{uncommitted, "p", "aborted read"},
		{uncommitted, "o", "aborted read"},
		{fenced, "pco", "zombie"},
		{committed, "", "lost write"},
		{committed, "pcod", "duplicated write"},
		{committed, "pc", "torn transaction"},
		{committed, "po", "torn transaction"},
		{committed, "coPC", "torn transaction"},
		{inDoubt, "o", "torn transaction"},
		{inDoubt, "c", "torn transaction"},
	} {
		h := NewTransactions("plain", "compacted")
		write := func(t *transaction, topic string, offset int64) *kgo.Record {
			r := h.write(t, slot{Partition{topic, 0}, "key"})
			r.Offset = offset
			h.acked(r)
			return r
		}
		first, later := h.begin("a", true), h.begin("a", false)
		first.state, later.state = c.state, inDoubt
		records := map[rune]*kgo.Record{
			'p': write(first, "plain", 0),
			'c': write(first, "compacted", 0),
			'P': write(later, "plain", 2),
			'C': write(later, "compacted", 2),
		}
		records['d'] = new(*records['p'])
		records['d'].Offset = 1
		var o Outcome
		for _, letter := range c.visible {
			if letter == 'o' {
				o.offsets = map[string]bool{first.name: true}
			} else {
				o.records = append(o.records, records[letter])
			}
		}
		expect(t, c.visible, h.Check(o), c.want)
	}
}
