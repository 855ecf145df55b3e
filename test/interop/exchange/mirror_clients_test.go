//go:build e2e

package exchange

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kgo"
)

var python = flag.String("python", "python3", "the `path` of a Python that has the package confluent-kafka")

// The programs in testdata use these names.
const (
	ordersTopic, invoicesTopic = "orders", "invoices"
	shareApplication           = "java-share"
)

const ordersPartitions = 3

// clientProcess is a running program of the directory testdata. MirrorClients.java describes its input and output.
type clientProcess struct {
	t   *testing.T
	in  io.Writer
	out *bufio.Reader
}

// startClientProcess starts cmd, whose context must end with the test.
func startClientProcess(t *testing.T, cmd *exec.Cmd) *clientProcess {
	in, err := cmd.StdinPipe()
	check(t, err, "open the input")
	out, err := cmd.StdoutPipe()
	check(t, err, "open the output")
	cmd.Stderr = t.Output()
	check(t, cmd.Start(), "start the clients")
	t.Cleanup(func() { _ = cmd.Wait() })
	return &clientProcess{t, in, bufio.NewReader(out)}
}

func (p *clientProcess) run(application, addr string, count int) string {
	p.t.Helper()
	fmt.Fprintln(p.in, application, addr, count)
	line, err := p.out.ReadString('\n')
	check(p.t, err, fmt.Sprintf("process %d records with %s", count, application))
	return line
}

// applications are real clients that each process all orders in a group of their own.
type applications struct {
	t                *testing.T
	java, librdkafka *clientProcess
	// orders holds the values that were produced, and processed holds the values that each application has received.
	orders    []string
	processed map[string][]string
}

func startApplications(ctx context.Context, t *testing.T) *applications {
	return &applications{
		t:          t,
		java:       startClientProcess(t, kafka.Tool(ctx, "testdata/MirrorClients.java")),
		librdkafka: startClientProcess(t, exec.CommandContext(ctx, *python, "testdata/mirror_clients.py")),
		processed:  map[string][]string{},
	}
}

// addOrders produces records with unique values.
func (a *applications) addOrders(ctx context.Context, w *writer, count int32) {
	var records []*kgo.Record
	for i := range count {
		value := fmt.Sprintf("%04d", len(a.orders))
		a.orders = append(a.orders, value)
		records = append(records,
			&kgo.Record{Topic: ordersTopic, Partition: i % ordersPartitions, Value: []byte(value)})
	}
	check(a.t, w.cl.ProduceSync(ctx, records...).FirstErr(), "produce orders")
}

// process runs each application until only backlog orders remain for it. The share group always processes all orders,
// because Apache Kafka does not reveal which records after its start offset are acknowledged.
func (a *applications) process(addr string, backlog int) {
	run := func(p *clientProcess, name string, backlog int) {
		values := p.run(name, addr, len(a.orders)-len(a.processed[name])-backlog)
		a.processed[name] = append(a.processed[name], strings.Fields(values)...)
	}
	run(a.java, "java-classic", backlog)
	run(a.java, "java-consumer", backlog)
	run(a.java, "java-transactional", backlog)
	run(a.java, shareApplication, 0)
	run(a.librdkafka, "librdkafka", backlog)
}

// checkExactlyOnce checks that each application has received each order once, and that each order has one invoice.
func (a *applications) checkExactlyOnce(ctx context.Context, w *writer) {
	w.awaitStable(ctx, invoicesTopic)
	for _, r := range withoutMarkers(w.readPartition(ctx, invoicesTopic).Committed) {
		value, err := strconv.Unquote(r.Value)
		check(a.t, err, "read an invoice")
		a.processed[invoicesTopic] = append(a.processed[invoicesTopic], value)
	}
	if a.processed[invoicesTopic] == nil {
		a.t.Error("there are no invoices")
	}
	for name, values := range a.processed {
		if d := cmp.Diff(a.orders, slices.Sorted(slices.Values(values))); d != "" {
			a.t.Errorf("%s (-lost +repeated):\n%.1000s", name, d)
		}
	}
}
