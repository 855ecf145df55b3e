package manifest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/config"
)

const (
	topicType  = kmsg.ConfigResourceTypeTopic
	brokerType = kmsg.ConfigResourceTypeBroker
)

// isTemporary reports whether a key is set for the duration of an operation, such as a move or a maintenance. Such a
// key is neither exported nor pruned. The controller's own marks, such as decommissions, are not visible to clients.
func isTemporary(key string) bool {
	return admin.IsThrottleKey(key) || key == "cordoned.log.dirs" || key == config.BalancerPausedKey
}

func (p *parser) clusterSettings(e entry) {
	if p.resolve(e.value) == nil {
		return
	}
	if p.manifest.Settings == nil {
		p.manifest.Settings = &ClusterSettings{Cluster: Settings{}, Brokers: map[int32]Settings{}}
	}
	all := p.manifest.Settings
	for _, scope := range p.entries(e) {
		switch scope.key {
		case "cluster":
			p.brokerSettings(scope, "", all.Cluster)
		case "brokers":
			for _, broker := range p.entries(scope) {
				id, err := strconv.ParseUint(broker.key, 10, 31)
				if err != nil {
					p.addf(broker.at, "%q is not a broker ID", broker.key)
					continue
				}
				if all.Brokers[int32(id)] == nil {
					all.Brokers[int32(id)] = Settings{}
				}
				p.brokerSettings(broker, fmt.Sprint(id), all.Brokers[int32(id)])
			}
		default:
			p.addf(scope.at, "unknown key %q in settings", scope.key)
			p.hint(`put settings below "cluster:" for all brokers, or below "brokers:" and an ID for one broker`)
		}
	}
}

// brokerSettings adds the settings of a broker to into. The empty ID stands for the defaults of all brokers.
func (p *parser) brokerSettings(e entry, id string, into Settings) {
	settings := p.settings(e, func(key, value string) (string, error) {
		value = admin.ExpandUnits(key, value)
		return config.Canonical(brokerType, key, value), checkBrokerSetting(id, key, value)
	})
	for _, key := range sorts.SortedKeys(settings) {
		if p.declare(key+" in the "+describeSettings(id), settings[key].at) {
			into[key] = settings[key]
		}
	}
}

func checkBrokerSetting(id, key, value string) error {
	if config.IsPublic(brokerType, key) {
		return plainMessage(config.ValidateBrokerDynamic(id != "", map[string]string{key: value}))
	}
	err := fmt.Errorf("%s is not a broker setting whose value can be read back", key)
	if k, ok := config.TopicKeys().Lookup(key); ok && len(k.Synonyms) > 0 {
		return client.WithHint(err, "it is a topic setting; the default for all topics is %s", k.Synonyms[0])
	}
	for _, keys := range []*config.Def{config.BrokerKeys(), config.MoldauKeys()} {
		if near, ok := keys.Nearest(key); ok && config.IsPublic(brokerType, near) {
			return client.WithHint(fmt.Errorf("unknown broker setting %s", key), "did you mean %s?", near)
		}
	}
	return client.WithHint(err, "set passwords and the settings of plug-ins with 'moldau configs set'")
}

// describeSettings returns the name of a broker's settings in messages. The empty ID stands for the defaults.
func describeSettings(id string) string {
	if id == "" {
		return "settings of the cluster"
	}
	return "settings of broker " + id
}

// settingsState holds the settings that are set on a topic or a broker itself, without the inherited ones.
type settingsState struct {
	// values holds the canonical values.
	values map[string]string
	// hidden lists the keys whose values the cluster does not reveal. They are neither exported nor pruned.
	hidden []string
}

func ownSettings(listing admin.ConfigListing, source kmsg.ConfigSource) settingsState {
	s := settingsState{values: map[string]string{}}
	for _, e := range listing.Entries {
		switch kind := listing.Resource.Type; {
		case e.SourceCode != source:
		case e.Value == nil, kind == brokerType && !config.IsPublic(kind, e.Key):
			s.hidden = append(s.hidden, e.Key)
		default:
			s.values[e.Key] = config.Canonical(kind, e.Key, *e.Value)
		}
	}
	return s
}

func (c *Cluster) readBrokers(ctx context.Context, s *state) error {
	brokers, err := c.Admin.ListBrokers(ctx)
	if err != nil {
		return fmt.Errorf("list the brokers: %w", err)
	}
	resources := []admin.ConfigResource{{Type: brokerType}}
	var running []int32
	for _, b := range brokers {
		if b.Fenced {
			s.downBrokers = append(s.downBrokers, b.NodeID)
			continue
		}
		running = append(running, b.NodeID)
		resources = append(resources, admin.ConfigResource{Type: brokerType, Name: human.Number(b.NodeID)})
	}
	listings, err := c.listConfigs(ctx, resources)
	if err != nil {
		return err
	}
	s.defaults = ownSettings(listings[0], kmsg.ConfigSourceDynamicDefaultBrokerConfig)
	s.brokers = map[int32]settingsState{}
	for i, listing := range listings[1:] {
		s.brokers[running[i]] = ownSettings(listing, kmsg.ConfigSourceDynamicBrokerConfig)
		for _, e := range listing.Entries {
			if e.Key == "moldau.audit.topic" && e.Value != nil && *e.Value != "" {
				s.auditTopic = *e.Value
			}
		}
	}
	return nil
}

// maxDescribed limits the number of resources in one DescribeConfigs request, and with it the size of the response.
const maxDescribed = 500

// listConfigs returns the configuration of each resource. It fails if one of them cannot be read.
func (c *Cluster) listConfigs(ctx context.Context, resources []admin.ConfigResource) ([]admin.ConfigListing, error) {
	var all []admin.ConfigListing
	for batch := range slices.Chunk(resources, maxDescribed) {
		listings, err := c.Admin.ListConfigs(ctx, batch)
		if err != nil {
			return nil, fmt.Errorf("read the settings: %w", err)
		}
		for _, listing := range listings {
			if listing.Err != nil {
				return nil, fmt.Errorf("read the settings of %v: %w", listing.Resource, listing.Err)
			}
		}
		all = append(all, listings...)
	}
	return all, nil
}

func (d *differ) clusterSettings() {
	want := d.want.Settings
	// The controller sets the cluster's min.insync.replicas itself, and does not allow its removal (KIP-966).
	defaults := maps.Clone(d.have.defaults.values)
	if _, declared := want.Cluster["min.insync.replicas"]; !declared {
		delete(defaults, "min.insync.replicas")
	}
	d.brokerSettings("", want.Cluster, defaults)
	for _, id := range sorts.SortedKeys(d.have.brokers) {
		d.brokerSettings(human.Number(id), want.Brokers[id], d.have.brokers[id].values)
	}
	for _, id := range sorts.SortedKeys(want.Brokers) {
		if _, running := d.have.brokers[id]; !running && len(want.Brokers[id]) > 0 {
			d.addf(want.Brokers[id].position(), "broker %d is not running, so its settings cannot be read", id)
			d.hint("start the broker, or remove its settings from the file; 'moldau cluster nodes' lists the brokers")
		}
	}
	if d.prunes(BrokerSettings) {
		for _, id := range d.have.downBrokers {
			d.warnf("the settings of broker %d are not pruned, because it is not running", id)
		}
	}
}

func (d *differ) brokerSettings(id string, want Settings, have map[string]string) {
	details := d.settings(BrokerSettings, want, have)
	if len(details) > 0 {
		d.plan(Change{
			Action: Update, Kind: BrokerSettings, Resource: describeSettings(id), Details: details,
			at: want.position(), phase: settingsPhase,
			op: alterSettings{admin.ConfigResource{Type: brokerType, Name: id}, details},
		})
	}
}

// settings returns the changes that turn the settings have into want. It removes settings only if kind is pruned.
func (d *differ) settings(kind Kind, want Settings, have map[string]string) (details []Detail) {
	for _, key := range sorts.SortedKeys(want) {
		if old, isSet := have[key]; !isSet {
			details = append(details, added(key, want[key].Text))
		} else if old != want[key].Text {
			details = append(details, changed(key, old, want[key].Text))
		}
	}
	for _, key := range sorts.SortedKeys(have) {
		if _, declared := want[key]; !declared && d.prunes(kind) && !isTemporary(key) {
			details = append(details, removed(key, have[key]))
		}
	}
	return details
}

// position returns the position of the first setting.
func (s Settings) position() (first Position) {
	for _, key := range sorts.SortedKeys(s) {
		at := s[key].at
		isEarlier := at.File == first.File && at.Line < first.Line
		if first == (Position{}) || isEarlier {
			first = at
		}
	}
	return first
}

// alterSettings changes settings of a topic or a broker atomically.
type alterSettings struct {
	resource admin.ConfigResource
	details  []Detail
}

func (a alterSettings) request() admin.AlterConfigsRequest {
	req := admin.AlterConfigsRequest{Resource: a.resource, SkipExistenceCheck: true}
	for _, detail := range a.details {
		change := admin.ConfigChange{Key: detail.Field, Op: kmsg.IncrementalAlterConfigOpSet, Value: detail.New}
		if detail.New == nil {
			change.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		req.Changes = append(req.Changes, change)
	}
	return req
}

func (a alterSettings) validate(ctx context.Context, c *Cluster) error {
	req := a.request()
	req.DryRun = true
	_, err := c.Admin.AlterConfigs(ctx, req)
	return err
}

func (a alterSettings) execute(ctx context.Context, c *Cluster) error {
	_, err := c.Admin.AlterConfigs(ctx, a.request())
	return err
}

func (e *exporter) clusterSettings() {
	all := &ClusterSettings{Cluster: e.settings(describeSettings(""), e.have.defaults), Brokers: map[int32]Settings{}}
	for _, id := range sorts.SortedKeys(e.have.brokers) {
		if settings := e.settings(describeSettings(human.Number(id)), e.have.brokers[id]); len(settings) > 0 {
			all.Brokers[id] = settings
		}
	}
	for _, id := range e.have.downBrokers {
		e.warnf("the settings of broker %d are not exported, because it is not running", id)
	}
	e.manifest.Settings = all
}

// settings returns the settings to export. description names them in warnings.
func (e *exporter) settings(description string, have settingsState) Settings {
	settings := Settings{}
	for key, value := range have.values {
		if !isTemporary(key) {
			settings[key] = Value{Text: value}
		}
	}
	if hidden := slices.DeleteFunc(slices.Clone(have.hidden), isTemporary); len(hidden) > 0 {
		e.warnf("these %s are not exported, because their values are hidden: %s",
			description, strings.Join(hidden, ", "))
	}
	return settings
}
