package controller

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// checkIndex checks that the index of a Core that has replayed records equals one that is built from its image.
func checkIndex(t *rapid.T, c *Core) {
	if !reflect.DeepEqual(c.index, newPartitionIndex(c.image)) {
		t.Fatalf("the index does not match the partitions:\n%s", describePartitions(c.image))
	}
	for b := range c.image.Brokers() {
		lagging := slices.Collect(c.image.LaggingReplicas(b.ID))
		if c.image.IsDemoted(b.ID) {
			lagging = nil // It is not expected to join the ISRs.
		}
		if got := c.isBrokerCaughtUp(b.ID); got != (b.IsActive() && len(lagging) == 0) {
			t.Fatalf("broker %d is caught up: %t, but it lags in %v", b.ID, got, lagging)
		}
	}
}

func TestSearchOnACopySeesItsRecords(t *testing.T) {
	c := newLargeCluster(t, 6)
	c.createTopics(2, 6)
	first := c.core.withRecords(c.core.fenceBrokers(1)...)
	second := first.withRecords(first.fenceBrokers(2)...)
	indexed := New(c.core.options)
	indexed.Load(second.image)
	for _, id := range c.brokers {
		for r := range numRoles {
			got, want := second.partitionsOf(r, id), indexed.partitionsOf(r, id)
			if !reflect.DeepEqual(got, want) || second.countRole(id, r) != len(want) {
				t.Errorf("broker %d has role %d for %d partitions, want %d", id, r, len(got), len(want))
			}
		}
	}
}

// Periodic work searches for the other roles, so it reads no partition of a cluster that has recovered.
func TestHealthyPartitionsHaveNoRoleThatNeedsAttention(t *testing.T) {
	healthy := []role{roleReplica, roleLeader, roleReplicatedTopic}
	c := newLargeCluster(t, 6)
	c.createTopics(10, 6)
	c.restartAll()
	for _, b := range c.core.index {
		for r, n := range b.counts {
			if n > 0 && !slices.Contains(healthy, role(r)) {
				t.Errorf("%d healthy partitions have role %d", n, r)
			}
		}
	}
}

// A full scan in a frequent operation goes unnoticed in small tests, and stalls the controller of a large cluster.
func TestOnlyRareOperationsReadAllTopics(t *testing.T) {
	allowed := []string{
		"Load", "newPartitionIndex", "separateCopy", // A controller becomes active.
		"allPartitions",     // A client requests an election for all partitions.
		"newIndex",          // The balancer starts, or a broker with replicas changes its rack or its directories.
		"cluster",           // The balancer has work to plan.
		"checkDelaySupport", // Apache Kafka or an older Moldau registers.
	}
	own, _ := filepath.Glob("*.go")
	balancer, _ := filepath.Glob("../balancer/*.go")
	for _, path := range slices.Concat(own, balancer) {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, declaration := range file.Decls {
			if f, ok := declaration.(*ast.FuncDecl); ok && readsAllTopics(f) && !slices.Contains(allowed, f.Name.Name) {
				t.Errorf("%s: %s reads all topics; use the partitionIndex", path, f.Name.Name)
			}
		}
	}
}

func readsAllTopics(f *ast.FuncDecl) bool {
	for node := range ast.Preorder(f) {
		call, ok := node.(*ast.CallExpr)
		if !ok {
			continue
		}
		method, ok := call.Fun.(*ast.SelectorExpr)
		if !ok || !slices.Contains([]string{"Topics", "TopicsFrom", "LaggingReplicas"}, method.Sel.Name) {
			continue
		}
		if receiver, ok := method.X.(*ast.Ident); !ok || receiver.Name != "d" && receiver.Name != "delta" {
			return true
		}
	}
	return false
}
