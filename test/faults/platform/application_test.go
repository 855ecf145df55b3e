//go:build e2e

package platform

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/streams"
	"moldau.dev/moldau/streams/registry"
)

const (
	// applicationVariable holds an applicationConfig as JSON. It makes the test binary run the streams application.
	applicationVariable = "MOLDAU_PLATFORM_APPLICATION"
	// applicationID is also the name of the application's user.
	applicationID             = "billing"
	totalsTopic, windowsTopic = "billing.totals", "billing.windows"
	// runtimeMetricsPath serves the metrics of the application's Go runtime.
	runtimeMetricsPath = "/runtime"
)

type applicationConfig struct {
	Brokers, Registries       []string
	CAFile, StateDir, Metrics string
	StateMemory               int64
	CommitInterval            time.Duration
	HasWindows                bool
}

type order struct {
	Customer int64 `avro:"customer" json:"customer"`
	Cents    int64 `avro:"cents"    json:"cents"`
	Placed   int64 `avro:"placed"   json:"placed"`
}

const orderSchema = `{"type": "record", "name": "Value", "namespace": "shop.public.orders", "fields": [
	{"name": "customer", "type": "long"}, {"name": "cents", "type": "long"}, {"name": "placed", "type": "long"}]}`

// billingTopology sums the orders of each customer, in total and by window. It uses the defaults of package streams.
func billingTopology(t must.TB, config applicationConfig) *streams.Topology {
	schemas := must.Get(registry.New(registry.Config{
		URL: balancedURL + "/registry", Username: applicationID, Password: passwordOf(applicationID),
		HTTPClient: newHTTPClient(t, config.CAFile, config.Registries),
	}))(t)
	topology := streams.New(applicationID)
	orders := streams.From(topology, topicOf("orders"), streams.StreamOptions[int64, order]{
		ValueCodec: must.Get(registry.Avro[order](schemas, orderSchema))(t),
		EventTime:  func(_ int64, o order) time.Time { return time.UnixMilli(o.Placed) },
	})
	byCustomer := streams.GroupBy(orders, "by-customer",
		func(_ int64, o order) string { return strconv.FormatInt(o.Customer, 10) },
		streams.RepartitionOptions[string, order]{ValueCodec: streams.JSON[order]()})
	add := func(_ string, o order, sum total) total { return total{sum.Orders + 1, sum.Cents + o.Cents} }
	streams.Aggregate(byCustomer, "totals", add).To(totalsTopic)
	if config.HasWindows {
		windows := streams.AggregateWindows(byCustomer.WindowedBy(streams.Tumbling(applicationWindow)), "windows", add)
		streams.MapWindows(windows, func(customer string, w streams.Window, sum total) windowTotal {
			return windowTotal{windowKey(customer, w.Start.UnixMilli(), applicationWindow), sum}
		}).To(windowsTopic)
	}
	return topology
}

type windowTotal struct {
	Window string `json:"window"`
	Total  total  `json:"total"`
}

// mainProgram is a must.TB that ends the process.
type mainProgram struct{ *log.Logger }

func (mainProgram) Helper() {}

// runApplication is the main function of the application's process. It returns the exit code.
func runApplication(configJSON string) int {
	t := mainProgram{log.Default()}
	var config applicationConfig
	must.OK(t, json.Unmarshal([]byte(configJSON), &config))
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	login := scram.Auth{User: applicationID, Pass: passwordOf(applicationID)}.AsSha512Mechanism()
	instance, err := billingTopology(t, config).Start(ctx, streams.Config{
		Brokers: config.Brokers, StateDir: config.StateDir, StateMemory: config.StateMemory,
		CommitInterval: config.CommitInterval,
		ClientOptions:  []kgo.Opt{kgo.DialTLSConfig(trust(t, config.CAFile)), kgo.SASL(login)},
	})
	if err == nil {
		http.Handle("/", instance.Metrics())
		http.Handle(runtimeMetricsPath, promhttp.Handler())
		go http.ListenAndServe(config.Metrics, nil)
		err = instance.Wait()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}
