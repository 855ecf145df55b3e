package segment

import (
	"slices"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
)

// writeCleaned performs the steps of a compaction up to the commit.
func writeCleaned(c *Cleaned, txns ...AbortedTxn) error {
	for _, step := range []func() error{
		c.Create,
		func() error { return c.Append(slices.Concat(uniformBatches(3)...), fixtureLimits) },
		c.Complete,
		func() error { return c.Prepare(txns) },
		c.Commit,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func TestCleanedFilesAreDurableBeforeTheLogIsRenamedLast(t *testing.T) {
	steps := []string{
		"sync .log.cleaned", "sync .index.cleaned", "sync .timeindex.cleaned", "sync .txnindex.cleaned",
		"sync-dir /p-0", "rename .index.cleaned .index.swap", "rename .timeindex.cleaned .timeindex.swap",
		"rename .txnindex.cleaned .txnindex.swap", "rename .log.cleaned .log.swap",
	}
	txn := aborted(1, 100, 101, 102)
	f := newFixture(t)
	c := NewCleaned(f.dir, testBase, 0)
	f.checkChanges(func() error { return writeCleaned(c, txn) }, steps...)
	c.Release()
	checkEqual(t, "transaction index", f.content(".txnindex.swap"), txn.AppendTo(nil))

	f = newFixture(t)
	c = NewCleaned(f.dir, testBase, 0)
	steps = slices.DeleteFunc(steps, func(step string) bool { return strings.Contains(step, TxnIndexSuffix) })
	f.checkChanges(func() error { return writeCleaned(c) }, steps...)
	c.Release()
	f.checkFiles(".index.swap", ".log", ".log.swap", ".timeindex.swap")
}

func TestRetiredSegmentServesOnlyExistingSlices(t *testing.T) {
	f := newFixture(t, batchAt(100))
	slice := f.slice(100, 1)
	f.Retire()
	checkEqual(t, "slice", must.Get(slice.ReadAll(nil))(t), batchAt(100))
	f.checkChanges(func() error {
		slice.Release()
		return nil
	})
	checkEqual(t, "open files", f.dir.handles.NumOpen(), 0)
	checkErrorIs(t, "Read", errorOf3(f.Read(100, 1, 101, true)), ErrRetired)
}
