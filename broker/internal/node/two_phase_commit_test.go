package node

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/objstore/memstore"
)

var twoPhaseSettings = []string{
	"unstable.api.versions.enable=true", "transaction.two.phase.commit.enable=true",
	"transaction.state.log.num.partitions=1", "transaction.abort.timed.out.transaction.cleanup.interval.ms=50",
}

// prepareOrder prepares a transaction of the ID shop with one record in the topic orders.
func prepareOrder(t *testing.T, n *testNode) admin.PreparedTransaction {
	t.Helper()
	transact(t, n.client(kgo.TransactionalID("shop")), "orders", "tea", 1)
	prepared, err := admin.New(n.client(), admin.Options{}).PrepareTransaction(t.Context(), "shop")
	must.OK(t, err)
	return *prepared
}

func TestRestoreNamesThePreparedTransactionsThatItAborts(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	old := startBackupNode(t, store, twoPhaseSettings...)
	old.createTopic("orders", 1, nil)
	transact(t, old.client(kgo.TransactionalID("ordinary")), "orders", "tea", 1)
	want := []string{`"shop" (` + prepareOrder(t, old).PreparedState + ")"}
	createBackup(t, old.client())
	if got := startBackupNode(t, store, drillSettings...).shared.restored.AbortedPrepared; !slices.Equal(got, want) {
		t.Errorf("the report names %v, want %v", got, want)
	}
}

func TestTableWarnsWhileItWaitsForAPreparedTransaction(t *testing.T) {
	t.Parallel()
	n, _ := startTableNode(t, memstore.New(), twoPhaseSettings...)
	n.createTopic("orders", 1, map[string]*string{"iceberg.enable": new("true")})
	warns := func() bool {
		status, _ := n.broker.tables.Status("orders")
		return strings.Contains(strings.Join(status.Warnings, ""), "two-phase commit")
	}
	prepared := prepareOrder(t, n)
	must.Eventually(t, "the table warns", warns)
	must.OK(t, admin.New(n.client(), admin.Options{}).CommitTransaction(t.Context(), prepared))
	must.Eventually(t, "the warning ends", func() bool { return !warns() })
}
