//go:build e2e

package platform

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/client"
)

// application is the one instance of the streams application.
type application struct {
	*process
	config applicationConfig
}

// startApplication runs billingTopology in a process of its own. As the guide advises, the application is restarted
// after a restore. It keeps its state directory, which is then ahead of the changelogs.
func startApplication(p *platform) {
	c := p.cluster
	c.addUser(applicationID, "read --topic "+topicOf("orders")+" --group "+applicationID,
		"write --topic billing. --transactional-id billing- --prefixed",
		"create,read,write,delete --topic billing- --prefixed")
	c.createTopic(totalsTopic + " " + windowsTopic)
	a := &p.application.config
	a.Brokers, a.Registries = c.addresses(clientListener), c.addresses(httpListener)
	a.CAFile, a.StateDir, a.Metrics = p.certFile("ca.pem"), p.t.TempDir(), testport.Address(p.t)
	a.CommitInterval = p.commitInterval
	p.launchApplication()
	p.afterLoss = append(p.afterLoss, func() { p.application.kill() })
	p.afterRestore = append(p.afterRestore, p.launchApplication)

	decode := func(_ context.Context, r *kgo.Record) (string, record, error) {
		sum, err := decodeJSON(r.Value)
		return string(r.Key), sum, err
	}
	want := func(b *batch) expectation { return b.totals(func(o record) string { return o.text("customer") }) }
	p.outputs = append(p.outputs, output{name: "streams totals", read: c.readLatest(totalsTopic, decode), want: want})
	p.addStatus("streams application", p.application.checkMetrics)
	p.addStatus("topology description", func(ctx context.Context) error {
		group := &client.Group{Group: applicationID, Type: client.StreamsGroup}
		err := client.DescribeGroups(ctx, c.admin, group)
		if err == nil && group.Description == nil {
			return errors.New("the group coordinator has none")
		}
		return err
	})
}

func (p *platform) launchApplication() {
	cmd := exec.Command(must.Get(os.Executable())(p.t))
	cmd.Env = []string{applicationVariable + "=" + string(must.Get(json.Marshal(p.application.config))(p.t))}
	p.application.process = p.run("application", cmd)
}

// skippedRecords matches the metrics that count skipped records, unless they are 0.
var skippedRecords = regexp.MustCompile(`(?m)^\w+_(dropped|failed|skipped)_records_total\S* [1-9].*$`)

func (a *application) checkMetrics(ctx context.Context) error {
	req := must.Get(http.NewRequestWithContext(ctx, http.MethodGet, "http://"+a.config.Metrics, nil))(a.t)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	metrics, err := io.ReadAll(resp.Body)
	if skipped := skippedRecords.FindAll(metrics, -1); skipped != nil {
		return fmt.Errorf("it has skipped records: %s", skipped)
	}
	return err
}

// addApplicationWindows makes the application also sum the orders by window, after a repartition and without a grace
// period.
func addApplicationWindows(p *platform) {
	p.application.config.HasWindows = true
	decode := func(_ context.Context, r *kgo.Record) (string, record, error) {
		var w windowTotal
		err := json.Unmarshal(r.Value, &w)
		return w.Window, record{"orders": w.Total.Orders, "cents": w.Total.Cents}, err
	}
	want := func(b *batch) expectation {
		return b.totals(func(o record) string {
			return windowKey(o.text("customer"), o.number(p.t, "placed"), applicationWindow)
		})
	}
	p.outputs = append(p.outputs,
		output{name: "streams windows", read: p.cluster.readLatest(windowsTopic, decode), want: want})
}
