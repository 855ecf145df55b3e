//go:build e2e

package streams

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/streams/driver"
	"moldau.dev/moldau/internal/streams/task"
)

var firstSeed = flag.Uint64("seed", 0, "the `seed` of the first random topology; the others count up from it")

// minCasesForCoverage is the number of cases from which on the test requires that they cover all operators.
const minCasesForCoverage = 400

func TestRandomTopologiesMatchTopologyTestDriver(t *testing.T) {
	java := startOracle(t)
	covered := coverage{}
	for seed := *firstSeed; seed < *firstSeed+uint64(*cases); seed++ {
		s := generate(seed)
		if java.compare(s, covered) == nil {
			continue
		}
		s = s.shrink(func(smaller scenario) bool { return java.compare(smaller, coverage{}) != nil })
		t.Fatalf("seed %d fails; repeat it with make streams-test CASES=1 FIRST_CASE=%[1]d. It shrinks to:\n%v\n%v",
			seed, s, java.compare(s, coverage{}))
	}
	for _, fact := range slices.Sorted(maps.Keys(covered)) {
		t.Logf("%6d %s", covered[fact], fact)
	}
	for _, fact := range requiredCoverage() {
		if covered[fact] == 0 && *cases >= minCasesForCoverage {
			t.Errorf("no case has %s", fact)
		}
	}
}

func TestGeneratorKnowsEveryOperator(t *testing.T) {
	// Process has no twin in Java, and GroupTable is part of AggregateTable. All nodes have a Sink.
	known := []string{"Build", "Errorf", "Process", "GroupTable", "GlobalTable", "Sink"}
	// Package streams does not offer these methods. Only SQL uses them, and the tests in internal/sql cover them.
	known = append(known, "MarkOrigin", "Relocate", "RepartitionTable", "Rewrite", "SingleTask", "ToTableByOrigin")
	// Only aligned event time uses these methods, and Java has no such mode. Package task tests them.
	known = append(known, "KeepTableHistory", "SortInput")
	// Java's DSL has no such operators. Package streams tests them.
	known = append(known, "Late", "ReportUnjoinedRows", "SetTime")
	for _, fact := range requiredCoverage() {
		variant, _, _ := strings.Cut(fact, ":")
		known = append(known, strings.Fields(variant)...)
	}
	for method := range reflect.TypeFor[*task.Builder]().Methods() {
		if !slices.Contains(known, method.Name) {
			t.Errorf("no random topology uses Builder.%s; add it to the generator and both interpreters", method.Name)
		}
	}
}

// oracle is a process that runs testdata/Oracle.java.
type oracle struct {
	t         *testing.T
	scenarios *json.Encoder
	results   *json.Decoder
}

func startOracle(t *testing.T) oracle {
	// RocksDB syncs its files after each record, so a directory in memory is much faster.
	dir, err := os.MkdirTemp("/dev/shm", "oracle")
	if err != nil {
		dir = t.TempDir()
	}
	cmd := exec.Command("java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", classPath(), "Oracle", dir)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(in.Close(), cmd.Wait(), os.RemoveAll(dir)); err != nil {
			t.Error(err)
		}
	})
	return oracle{t, json.NewEncoder(in), json.NewDecoder(out)}
}

// compare runs a scenario on both sides, and returns the first difference.
func (o oracle) compare(s scenario, covered coverage) error {
	request := struct {
		scenario
		InternalTopics []string `json:"internalTopics"`
	}{s, s.internalTopics()}
	if err := o.scenarios.Encode(request); err != nil {
		o.t.Fatalf("send a scenario to Java: %v", err)
	}
	ours, ourErr := s.run()
	var java struct {
		Topics topics `json:"topics"`
		Error  string `json:"error"`
	}
	switch err := o.results.Decode(&java); {
	case err != nil:
		o.t.Fatalf("read Java's result: %v", err)
	case java.Error != "":
		return fmt.Errorf("the Java side fails: %s", java.Error)
	case ourErr != nil:
		return fmt.Errorf("our side fails: %w", ourErr)
	}
	return comparison{s, ours, java.Topics}.check(covered)
}

// coverage counts the nodes whose results were equal on both sides, by facts such as "output from Filter".
type coverage map[string]int

func (c coverage) add(n node, ours outcome) {
	output := slices.Concat(ours.topics[n.outputTopic()], ours.topics[n.outputTopic()+"-0"])
	for fact, holds := range map[string]bool{
		"output":       len(output) > 0,
		"tombstones":   slices.ContainsFunc(output, func(m message) bool { return m.Value == nil }),
		"null keys":    slices.ContainsFunc(output, func(m message) bool { return m.Key == nil }),
		"late records": ours.hasDropped(n, task.Late),
		"overtaken":    ours.hasDropped(n, task.Overtaken),
	} {
		if holds {
			c[n.variant()+": "+fact]++
		}
	}
}

// requiredCoverage returns the facts that the cases must cover, for each variant that the generator can draw.
func requiredCoverage() []string {
	var facts []string
	g := newGenerator(0)
	for _, op := range operators {
		for range 1000 {
			n := g.node(op, 1)
			for fact, isRequired := range map[string]bool{
				"output":       op.output != globalKind,
				"tombstones":   op.output == tableKind && n.Fold != "Count" || n.Windows == "sessions" && !n.Final,
				"null keys":    op.output == streamKind && !op.isKeyed && n.Op != "Unwindow" && n.Op != "Repartition",
				"late records": n.Windows != "",
				"overtaken":    n.Op == "JoinForeignKey",
			} {
				if isRequired {
					facts = append(facts, n.variant()+": "+fact)
				}
			}
		}
	}
	slices.Sort(facts)
	return slices.Compact(facts)
}

// hasDropped reports whether the operator with the node's name has dropped a record for a reason.
func (o outcome) hasDropped(n node, reason task.DropReason) bool {
	return slices.ContainsFunc(o.drops, func(d driver.Drop) bool {
		return d.Reason == reason && strings.HasSuffix(d.Operator, " "+n.name())
	})
}
