package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// Prices holds the prices of a cloud, in any one currency.
type Prices struct {
	// Network is the price of sending one GiB to another zone, for both sides together.
	Network float64 `json:"network"`
	// Disk and Store are the prices of keeping one GiB for a month. Disk is for one replica, and includes the free
	// space that a disk needs.
	Disk  float64 `json:"disk"`
	Store float64 `json:"store"`
	// Put and Get are the prices of 1,000 requests to the store.
	Put float64 `json:"put"`
	Get float64 `json:"get"`
}

// maxPrice keeps all costs finite.
const maxPrice = 1e9

// ParsePrices returns the default prices with overrides of the form NAME=PRICE. The defaults are the list prices of AWS
// in us-east-1 in US dollars, for S3 Standard and for gp3 volumes that are 60% full.
func ParsePrices(overrides []string) (Prices, error) {
	p := Prices{Network: 0.02, Disk: 0.133, Store: 0.023, Put: 0.005, Get: 0.0004}
	fields := map[string]*float64{
		"network": &p.Network, "disk": &p.Disk, "store": &p.Store, "put": &p.Put, "get": &p.Get,
	}
	for _, override := range overrides {
		name, text, _ := strings.Cut(override, "=")
		if fields[name] == nil {
			return p, invalidf("unknown price %q: use network, disk, store, put or get", name)
		}
		price, err := strconv.ParseFloat(text, 64)
		if isValid := err == nil && price >= 0 && price <= maxPrice; !isValid {
			return p, invalidf("invalid price %q: use a number from 0 to %.0f, such as %s=%g",
				override, maxPrice, name, *fields[name])
		}
		*fields[name] = price
	}
	return p, nil
}

// Cost is a monthly cost in the currency of the Prices.
type Cost struct {
	Network  float64 `json:"network"`
	Disk     float64 `json:"disk"`
	Store    float64 `json:"store"`
	Requests float64 `json:"requests"`
	Total    float64 `json:"total"`
}

func (c Cost) withTotal() Cost {
	c.Total = c.Network + c.Disk + c.Store + c.Requests
	return c
}

func (c Cost) plus(o Cost) Cost {
	return Cost{c.Network + o.Network, c.Disk + o.Disk, c.Store + o.Store, c.Requests + o.Requests, c.Total + o.Total}
}

// TopicCost is the estimate for one topic.
type TopicCost struct {
	Topic string `json:"topic"`
	// Mode is the topic's current mode: "local", "tiered" or "diskless". The first two are ordinary topics.
	Mode string `json:"mode"`
	// The rates are averages over at most PeriodMs. BytesOutPerSecond counts only what consumers read.
	PeriodMs          int64 `json:"periodMs"`
	BytesInPerSecond  int64 `json:"bytesInPerSecond"`
	BytesOutPerSecond int64 `json:"bytesOutPerSecond"`
	// StoredBytes is the size, without replication, that the topic reaches within a month.
	StoredBytes int64 `json:"storedBytes"`
	// Ordinary is the cost with diskless.enable=false. Diskless is the cost that the topic adds to the existing
	// diskless topics and the busier topics of the estimate. DisklessAlone is the cost as the only diskless topic.
	Ordinary      Cost `json:"ordinary"`
	Diskless      Cost `json:"diskless"`
	DisklessAlone Cost `json:"disklessAlone"`
}

// CostEstimate is the result of EstimateCost.
type CostEstimate struct {
	Prices Prices `json:"prices"`
	// Topics is sorted by name. Ordinary and Diskless are the sums over these topics.
	Topics   []TopicCost `json:"topics"`
	Ordinary Cost        `json:"ordinary"`
	Diskless Cost        `json:"diskless"`
	// Assumptions has the sentences that a reader needs to judge the estimate.
	Assumptions []string `json:"assumptions"`
}

// EstimateCost estimates the monthly cost of topics as ordinary and as diskless topics. Without names, it covers the
// topics whose names do not begin with an underscore. The cluster needs no store. The user needs the DESCRIBE
// permission on the cluster and DESCRIBE_CONFIGS on the topics. Brokers and topics that cannot be read are partial
// failures. The error matches rpc.ErrUnsupported if the brokers run Apache Kafka.
func (cl *Client) EstimateCost(ctx context.Context, names []string, prices Prices) (e CostEstimate, err error) {
	defer convertError(&err)
	cluster, err := cl.kadm.Metadata(ctx)
	if err != nil {
		return e, err
	}
	selected, err := selectCostTopics(cluster.Topics, names)
	if err != nil {
		return e, err
	}
	traffic, failed := cl.readTopicTraffic(ctx, cluster.Brokers.NodeIDs())
	if len(traffic) == 0 {
		return e, cmp.Or(firstError(nil, failed), errNoLeader())
	}
	loads := cl.readTopicLoads(ctx, cluster.Topics, selected, &failed)
	addTopicTraffic(loads, slices.Concat(slices.Collect(maps.Values(traffic))...))
	configs := cl.readBrokerConfigs(ctx, slices.Min(slices.Collect(maps.Keys(traffic))))
	m := newCostModel(prices, cluster.Brokers, configs)
	e.Prices = prices
	e.Topics = slices.DeleteFunc(m.estimate(loads), func(t TopicCost) bool { return !selected[t.Topic] })
	for _, t := range e.Topics {
		e.Ordinary, e.Diskless = e.Ordinary.plus(t.Ordinary), e.Diskless.plus(t.Diskless)
	}
	e.Assumptions = m.assumptions()
	if configs == nil {
		e.Assumptions = append(e.Assumptions, "The brokers' settings cannot be read, so their defaults are used.")
	}
	return e, failed.partialError()
}

func selectCostTopics(details kadm.TopicDetails, names []string) (map[string]bool, error) {
	all, selected := topicNames(details, false), map[string]bool{}
	if len(names) == 0 {
		names = slices.DeleteFunc(slices.Clone(all), func(name string) bool { return strings.HasPrefix(name, "_") })
	}
	for _, name := range names {
		switch d, ok := details[name]; {
		case !ok:
			return nil, unknownName("topic", name, all)
		case d.IsInternal:
			return nil, invalidf("the internal topic %s cannot be diskless: leave it out", name)
		}
		selected[name] = true
	}
	return selected, nil
}

// readTopicTraffic returns the counters of each broker that responds.
func (cl *Client) readTopicTraffic(ctx context.Context, ids []int32) (map[int32][]storetag.TopicTraffic, failures) {
	results, errs := make([][]storetag.TopicTraffic, len(ids)), make([]error, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() { results[i], errs[i] = callBroker(ctx, cl, id, storetag.Traffic, struct{}{}) })
	}
	wg.Wait()
	traffic := map[int32][]storetag.TopicTraffic{}
	var failed failures
	for i, id := range ids {
		if errs[i] == nil {
			traffic[id] = results[i]
		} else if errors.Is(errs[i], rpc.ErrUnsupported) {
			errs[i] = withHint(rpc.ErrUnsupported, "it needs brokers that run Moldau with diskless topics")
		}
		failed.add(errs[i], "traffic of broker %d", id)
	}
	return traffic, failed
}

// readTopicLoads returns the selected and the diskless topics, without their traffic.
func (cl *Client) readTopicLoads(
	ctx context.Context, details kadm.TopicDetails, selected map[string]bool, failed *failures,
) (loads []*topicLoad) {
	topics := newTopicInventories(filterTopics(details, topicNames(details, false)))
	cl.readTopicSettings(ctx, topics)
	logs := partitionLogs{leaders: cl.readLeaders(ctx, filterTopics(details, slices.Collect(maps.Keys(selected))))}
	for _, t := range topics {
		t.Partitions = slices.DeleteFunc(t.Partitions, func(p PartitionInventory) bool { return len(p.Replicas) == 0 })
		size, err := sumPartitions(details[t.Name], logs.size), t.SettingsErr
		if len(t.Partitions) == 0 || selected[t.Name] && size < 0 {
			err = cmp.Or(err, errNoLeader())
		}
		if err == nil && (selected[t.Name] || t.Settings.Diskless) {
			loads = append(loads, &topicLoad{TopicInventory: t, sizeBytes: float64(max(size, 0))})
		} else if selected[t.Name] {
			failed.add(err, "cost of topic %q", t.Name)
		}
	}
	return loads
}

// addTopicTraffic converts the counters of all brokers to rates, and adds them to the loads.
func addTopicTraffic(loads []*topicLoad, traffic []storetag.TopicTraffic) {
	byName := map[string]*topicLoad{}
	for _, l := range loads {
		byName[l.Name] = l
	}
	for _, t := range traffic {
		if l := byName[t.Topic]; l != nil {
			seconds := max(float64(t.PeriodMs)/1000, 1)
			l.bytesIn += float64(t.BytesIn) / seconds
			l.bytesOut += float64(t.BytesOut) / seconds
			l.batches += float64(t.Batches) / seconds
			l.periodMs = max(l.periodMs, t.PeriodMs)
		}
	}
}

// newCostModel returns the model of a cluster. configs has the settings of one broker, or is nil.
func newCostModel(prices Prices, brokers kadm.BrokerDetails, configs map[string]string) *costModel {
	duration := func(key string) time.Duration {
		definition, _ := config.MoldauKeys().Lookup(key)
		// The broker has validated the value.
		ms, _ := strconv.ParseInt(cmp.Or(configs[key], fmt.Sprint(definition.Default)), 10, 64)
		return time.Duration(min(ms, secondsPerMonth*1000)) * time.Millisecond
	}
	m := &costModel{
		prices: prices, rackOf: map[int32]string{}, followerFetching: configs["replica.selector.class"] != "",
		uploadInterval:     duration("moldau.diskless.upload.interval.ms"),
		journalInterval:    duration("moldau.diskless.journal.interval.ms"),
		disklessSegmentAge: duration("moldau.diskless.segment.ms"),
		backupInterval:     duration("moldau.backup.interval.ms"),
	}
	for _, b := range brokers {
		if rack := orEmpty(b.Rack); rack != "" {
			m.rackOf[b.NodeID] = rack
		}
	}
	m.racks = len(slices.Compact(sorts.Sorted(maps.Values(m.rackOf))))
	return m
}

func (m *costModel) assumptions() []string {
	p := m.prices
	return slices.Concat([]string{
		fmt.Sprintf("Prices: network=%g per GiB, disk=%g and store=%g per GiB and month, "+
			"put=%g and get=%g per 1,000 requests.", p.Network, p.Disk, p.Store, p.Put, p.Get),
		"The measured traffic continues for a month, evenly over time and over the partitions.",
	}, m.rackAssumptions(), []string{
		fmt.Sprintf("A busy broker uploads one object every %s or %s for all diskless topics, and a journal every %s.",
			human.Duration(m.uploadInterval), human.Bytes(disklessObjectBytes), human.Duration(m.journalInterval)),
		"The cost of these uploads is assigned to existing diskless topics first, and then to the busiest topics.",
		"Ordinary topics keep their settings. Tiered storage with a short local retention also saves disk space.",
		"Not included: servers, request headers, reads of old records, compaction, and space for restore points.",
	})
}

func (m *costModel) rackAssumptions() []string {
	if m.racks <= 1 {
		return []string{"No traffic crosses zones, because broker.rack does not name several racks."}
	}
	consumers := "Consumers of ordinary topics read from the leader, because replica.selector.class is not set."
	if m.followerFetching {
		consumers = "Consumers of ordinary topics set client.rack, and read from a replica in their rack."
	}
	return []string{
		fmt.Sprintf("Clients are spread evenly over the %d racks, and those of diskless topics state their rack.",
			m.racks),
		consumers,
	}
}
