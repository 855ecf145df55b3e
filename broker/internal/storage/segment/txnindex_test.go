package segment

import (
	"fmt"
	"syscall"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
)

func txnIndexOf(txns ...AbortedTxn) (b []byte) {
	for _, txn := range txns {
		b = txn.AppendTo(b)
	}
	return b
}

func TestTransactionIndexEntriesAreValidated(t *testing.T) {
	first := aborted(1, 90, 100, 101)
	valid := []AbortedTxn{first, aborted(2, 100, 101, 102)}
	checkEqual(t, "entries", must.Get(ParseTxnIndex(txnIndexOf(valid...), testBase))(t), valid)
	for name, index := range map[string][]byte{
		"marker below the segment": txnIndexOf(aborted(1, 90, 99, 100)),
		"repeated marker":          txnIndexOf(first, first),
		"no records":               txnIndexOf(aborted(1, 105, 105, 106)),
		"unknown version":          flipped(txnIndexOf(first), 1),
		"incomplete entry":         txnIndexOf(valid...)[:txnEntrySize+1],
	} {
		checkEqual(t, name, errorOf(ParseTxnIndex(index, testBase)) != nil, true)
	}
	f := rawFixture(t, 110)
	f.writeFile(TxnIndexSuffix, txnIndexOf(first, first))
	checkCorruptAt(t, "CollectAborted", errorOf3(f.CollectAborted(nil, 0, 110)), txnEntrySize)
	checkEachFailure(t, "RemoveAbortedFrom", func(f *fixture) error { return f.RemoveAbortedFrom(105) },
		func() *fixture {
			f := rawFixture(t, 110)
			f.writeFile(TxnIndexSuffix, txnIndexOf(first, first))
			return f
		})
}

func TestAbortedTransactionIsWrittenLaterAfterATransientError(t *testing.T) {
	txns := []AbortedTxn{aborted(1, 90, 100, 101), aborted(2, 101, 102, 103)}
	for _, kind := range []faultfs.Kind{faultfs.Read, faultfs.Write} {
		f := rawFixture(t, 110)
		f.writeFile(TxnIndexSuffix, txnIndexOf(txns[0]))
		f.faults.Inject(faultfs.Fault{Kinds: []faultfs.Kind{kind}, Err: syscall.ENOMEM, Times: 2})
		must.OK(t, f.AppendAborted(txns[1]))
		checkErrorIs(t, "WriteAborted", errorOf(f.WriteAborted()), syscall.ENOMEM)
		checkEqual(t, "second WriteAborted", must.Get(f.WriteAborted())(t), true)
		checkEqual(t, "third WriteAborted", must.Get(f.WriteAborted())(t), false)
		checkEqual(t, "file", f.content(TxnIndexSuffix), txnIndexOf(txns...))
		for i, from := range []kafka.Offset{103, 102, 100} {
			must.OK(t, f.RemoveAbortedFrom(from))
			checkEqual(t, fmt.Sprint("file below ", from), f.content(TxnIndexSuffix), txnIndexOf(txns[:2-i]...))
		}
	}
}

func TestAbortedEndIsExactOnlyIfManyTransactionsFollow(t *testing.T) {
	const n = maxAbortedWithoutScan + 10
	f := newFixture(t, uniformBatches(n)...)
	check := func(from kafka.Offset, maxBytes int, want kafka.Offset) {
		t.Helper()
		checkEqual(t, "end", must.Get(f.slice(from, maxBytes).AbortedEnd())(t), want)
	}
	for offset := kafka.Offset(100); offset < 100+maxAbortedWithoutScan; offset++ {
		must.OK(t, f.AppendAborted(aborted(1, offset-1, offset, offset+1)))
	}
	check(100, 200, 100+n)
	must.OK(t, f.AppendAborted(aborted(1, 100, 99+n, 100+n)))
	check(101, 200, 103)
	check(101, 201, 104)
	check(102, 200, 100+n)
	f.reopen(200) // The transaction index is not loaded.
	check(102, 200, 104)
	check(102, 100*n, 200)
	f.zero(300, 400)
	check(102, 200, 200)
}
