package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
)

// healthAgain is how often a cluster is looked at that is not well yet.
const healthAgain = 250 * time.Millisecond

func (t *tool) newClusterHealth() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Tell whether the cluster is well, by the exit code too",
		Long: `Tell whether the cluster is well: a controller is active and hears of the others, no
broker is fenced, every partition has a leader that can serve it and all of its replicas
in sync, and no disk is full. The exit code is 1 if not, or if there is no cluster.
'moldau cluster status' shows the whole page.

With --wait it looks again until the cluster is well, for scripts that start one.`,
		Example: `  moldau cluster health
  moldau cluster health --wait 30s && ./run-tests`,
		Args: cmdline.Args(0, 0),
	}
	cmd.Flags().DurationVarP(&wait, "wait", "w", 0, "how `long` to wait for a cluster that is not well, such as 30s")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if wait < 0 {
			return cmdline.Usagef("--wait %v: want a time such as 30s", wait)
		}
		h, err := t.awaitHealth(cmd, args, wait)
		if h == nil {
			return err
		}
		if err := t.out.Write(h, func() error { return h.facts(t.env).Write() }); err != nil {
			return err
		}
		return h.err()
	}
	return cmd
}

// awaitHealth looks at the cluster until it is well, or for so long. It gives what
// it saw last, or the last error if it saw nothing.
func (t *tool) awaitHealth(cmd *cobra.Command, args []string, wait time.Duration) (*clusterHealth, error) {
	var seen *clusterHealth
	look := t.run(func(ctx context.Context, s *session, _ []string) error {
		o, err := s.readOverview(ctx)
		if err == nil {
			seen = s.readHealth(ctx, o)
		}
		return err
	})
	progress := t.env.NewProgress()
	defer progress.Done()
	for end := t.env.Now().Add(wait); ; {
		seen = nil
		err := look(cmd, args)
		if err == nil && seen.Healthy || cmdline.ExitCode(err) == cmdline.ExitUsage || !t.env.Now().Before(end) {
			return seen, err
		}
		why := err
		if why == nil {
			why = seen.err()
		}
		progress.Update("waiting: %s", strings.ReplaceAll(why.Error(), "\n", " "))
		select {
		case <-time.After(healthAgain):
		case <-cmd.Context().Done():
			return nil, cmd.Context().Err()
		}
	}
}

// clusterHealth is how well a cluster is, in JSON.
type clusterHealth struct {
	Healthy    bool   `json:"healthy"`
	Controller *int32 `json:"activeController"`
	// Brokers serve, and Fenced do not.
	Brokers []int32 `json:"brokers"`
	Fenced  []int32 `json:"fencedBrokers"`
	// SilentVoters are controllers that the active one does not hear of.
	SilentVoters []int32 `json:"silentVoters"`
	// Offline are the partitions without a leader, or whose leader's log is offline.
	Offline         []string `json:"offline"`
	UnderReplicated []string `json:"underReplicated"`
	// UnderMinISR are those of them that take no records with acks=all.
	UnderMinISR []string `json:"underMinIsr"`
	// FullLogDirs are the log directories that take no writes for want of space.
	FullLogDirs []fullLogDir `json:"fullLogDirs"`

	leaderless bool // The quorum is.
	troubled   []troubledPartition
}

// troubledPartition is a partition that is not well, in JSON.
type troubledPartition struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Leader    int32   `json:"leader"`
	Replicas  []int32 `json:"replicas"`
	ISR       []int32 `json:"isr"`
	State     string  `json:"state"`
	// WaitingFor lists the unavailable replicas that may have acknowledged records which the others lack. It is set
	// only for a partition without a leader.
	WaitingFor []int32 `json:"waitingFor,omitempty"`
}

// States of partitions, the worst first.
const (
	stateOffline         = "offline"
	stateUnderMinISR     = "under min ISR"
	stateUnderReplicated = "under-replicated"
)

// readHealth judges a cluster, with what only its brokers know.
func (s *session) readHealth(ctx context.Context, o *overview) *clusterHealth {
	o.MinISR = map[string]int{}
	var troubled []resource
	for _, d := range o.Topics {
		if healthOf(d).UnderReplicated > 0 {
			troubled = append(troubled, resource{kmsg.ConfigResourceTypeTopic, d.Topic})
		}
	}
	if len(troubled) > 0 { // Who may not read configurations is told less.
		configs, _, _ := s.describe(ctx, []string{minISR}, troubled...)
		for topic, entries := range configs {
			for _, e := range entries {
				if n, err := strconv.Atoi(pointee(e.Value)); err == nil && e.Key == minISR {
					o.MinISR[topic.name] = n
				}
			}
		}
	}
	h := o.clusterHealth(s.readDisks(ctx))
	s.readAwaitedReplicas(ctx, h)
	return h
}

// readAwaitedReplicas fills in WaitingFor. A cluster older than Kafka 3.8 does not provide the information.
func (s *session) readAwaitedReplicas(ctx context.Context, h *clusterHealth) {
	req, leaderless := kmsg.NewPtrDescribeTopicPartitionsRequest(), map[place]*troubledPartition{}
	for i := range h.troubled {
		if p := &h.troubled[i]; p.Leader < 0 {
			leaderless[place{topic: p.Topic, partition: p.Partition}] = p
			if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != p.Topic {
				req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: p.Topic})
			}
		}
	}
	for len(req.Topics) > 0 {
		resp, err := askAny(ctx, s.client, req, (*kmsg.DescribeTopicPartitionsRequest).RequestWith)
		if err != nil {
			return
		}
		for _, t := range resp.Topics {
			for _, described := range t.Partitions {
				if p := leaderless[place{topic: pointee(t.Topic), partition: described.Partition}]; p != nil {
					p.WaitingFor = h.awaitedReplicas(&described)
				}
			}
		}
		if resp.NextCursor == nil {
			return
		}
		next := resp.NextCursor
		req.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: next.Topic, Partition: next.Partition}
	}
}

const minISR = "min.insync.replicas"

type fullLogDir struct {
	Broker int32  `json:"broker"`
	Dir    string `json:"dir"`
}

// place is a partition on a broker.
type place struct {
	topic             string
	partition, broker int32
}

// disks is what brokers tell of their log directories.
type disks struct {
	offline map[place]bool // The replicas whose log is.
	full    []fullLogDir
}

// readDisks asks all brokers. What they do not tell is left out.
func (s *session) readDisks(ctx context.Context) disks {
	d := disks{offline: map[place]bool{}, full: []fullLogDir{}}
	if !s.mayDescribeCluster(ctx) {
		return d
	}
	described, _ := s.admin.DescribeAllLogDirs(ctx, nil)
	for _, dir := range described.Sorted() {
		dir.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			if p.OffsetLag < 0 && !p.IsFuture {
				d.offline[place{p.Topic, p.Partition, p.Broker}] = true
			}
		})
		if dir.Err == nil && isFull(dir.TotalBytes, dir.UsableBytes) {
			d.full = append(d.full, fullLogDir{dir.Broker, dir.Dir})
		}
	}
	return d
}

// isFull reports whether a log directory takes no writes for want of space.
func isFull(totalBytes, usableBytes int64) bool { return totalBytes > 0 && usableBytes == 0 }

func (o *overview) clusterHealth(d disks) *clusterHealth {
	h := &clusterHealth{Brokers: []int32{}, Fenced: []int32{}, SilentVoters: []int32{}, Offline: []string{}, UnderReplicated: []string{}, UnderMinISR: []string{}, FullLogDirs: d.full}
	for _, n := range o.Nodes {
		switch {
		case n.Broker && n.Fenced:
			h.Fenced = append(h.Fenced, n.NodeID)
		case n.Broker:
			h.Brokers = append(h.Brokers, n.NodeID)
		}
	}
	for _, t := range o.Topics.Sorted() {
		for _, p := range t.Partitions.Sorted() {
			name, state := fmt.Sprintf("%s-%d", t.Topic, p.Partition), ""
			switch {
			case offline(p), d.offline[place{t.Topic, p.Partition, p.Leader}]:
				state = stateOffline
				h.Offline = append(h.Offline, name)
			case underReplicated(p):
				state = stateUnderReplicated
				h.UnderReplicated = append(h.UnderReplicated, name)
				// As for brokers: a partition with fewer replicas than that needs all of them.
				if len(p.ISR) < min(o.MinISR[t.Topic], len(p.Replicas)) {
					state = stateUnderMinISR
					h.UnderMinISR = append(h.UnderMinISR, name)
				}
			default:
				continue
			}
			h.troubled = append(h.troubled, troubledPartition{
				Topic: t.Topic, Partition: p.Partition, Leader: p.Leader, State: state,
				Replicas: list(p.Replicas), ISR: list(p.ISR),
			})
		}
	}
	// A cluster that does not tell of its quorum, as before KRaft, may have one.
	led := o.Quorum == nil || o.Quorum.LeaderID >= 0
	if o.Quorum != nil && led {
		h.Controller, h.SilentVoters = &o.Quorum.LeaderID, o.Quorum.silent()
	}
	h.leaderless = !led
	h.Healthy = led && len(h.Fenced)+len(h.SilentVoters)+len(h.Offline)+len(h.UnderReplicated)+len(h.FullLogDirs) == 0
	return h
}

// err says what is wrong, nil if nothing is.
func (h *clusterHealth) err() error {
	if h.Healthy {
		return nil
	}
	hint := "'moldau cluster status' and 'moldau topics list --unhealthy' show more"
	if h.leaderless {
		hint = noControllerHint
	} else if awaited := h.awaited(); len(awaited) > 0 {
		hint = fmt.Sprintf(awaitedHint, ids(awaited))
	} else if len(h.FullLogDirs) > 0 {
		hint = "a broker with a full disk goes on to serve reads, and takes writes again by itself when there is space: delete topics or records,\n" +
			"lower retention.ms or retention.bytes, or enlarge the disk"
	}
	return cmdline.WithHint(errors.New("the cluster is not well: "+strings.Join(h.wrong(), ", ")), "%s", hint)
}

const awaitedHint = "partitions are waiting for broker %s, which may have the only copy of some records;\n" +
	"bring it or its disk back, or accept the loss of these records with 'moldau partitions elect --unclean'"

// awaitedReplicas returns the recovery candidates of a partition that are fenced. If there is none, it returns those
// whose broker is running without the log. The controller does not wait for an unregistered broker.
func (h *clusterHealth) awaitedReplicas(p *kmsg.DescribeTopicPartitionsResponseTopicPartition) []int32 {
	candidates := slices.Concat(p.EligibleLeaderReplicas, p.LastKnownELR)
	among := func(brokers []int32) []int32 {
		return slices.DeleteFunc(slices.Clone(p.OfflineReplicas), func(id int32) bool {
			return !slices.Contains(candidates, id) || !slices.Contains(brokers, id)
		})
	}
	if fenced := among(h.Fenced); len(fenced) > 0 {
		return fenced
	}
	return among(h.Brokers)
}

// awaited returns the brokers that partitions without a leader are waiting for.
func (h *clusterHealth) awaited() (brokers []int32) {
	for _, p := range h.troubled {
		brokers = append(brokers, p.WaitingFor...)
	}
	slices.Sort(brokers)
	return slices.Compact(brokers)
}

// text says in one line how well the cluster is.
func (h *clusterHealth) text(env *cmdline.Env) string {
	if h.Healthy {
		return env.Good("ok")
	}
	return env.Bad(strings.Join(h.wrong(), ", "))
}

// wrong lists what is.
func (h *clusterHealth) wrong() []string {
	var wrong []string
	if h.leaderless {
		wrong = append(wrong, errNoController.Error())
	}
	if len(h.Fenced) > 0 {
		wrong = append(wrong, human.Count(len(h.Fenced), "broker")+" fenced")
	}
	if len(h.SilentVoters) > 0 {
		wrong = append(wrong, human.Count(len(h.SilentVoters), "controller")+" silent")
	}
	if len(h.Offline) > 0 {
		wrong = append(wrong, human.Count(len(h.Offline), "partition")+" offline")
	}
	if len(h.UnderReplicated) > 0 {
		under := human.Count(len(h.UnderReplicated), "partition") + " under-replicated"
		if len(h.UnderMinISR) > 0 {
			under += fmt.Sprintf(" (%d under min ISR)", len(h.UnderMinISR))
		}
		wrong = append(wrong, under)
	}
	for _, d := range h.FullLogDirs {
		wrong = append(wrong, fmt.Sprintf("the disk of %s on broker %d is full", d.Dir, d.Broker))
	}
	return wrong
}

func (h *clusterHealth) facts(env *cmdline.Env) *cmdline.Facts {
	facts := cmdline.NewFacts(env)
	state := env.Bad("not well")
	if h.Healthy {
		state = env.Good("ok")
	}
	facts.Add("Health", state)
	facts.Add("Controller", number(h.Controller))
	facts.Add("Brokers", ids(h.Brokers))
	facts.Add("Fenced", env.Bad(ids(h.Fenced)))
	facts.Add("Silent controllers", env.Bad(ids(h.SilentVoters)))
	facts.Add("Offline", env.Bad(some(h.Offline)))
	facts.Add("Under-replicated", env.Warn(some(h.UnderReplicated)))
	facts.Add("Under min ISR", env.Bad(some(h.UnderMinISR)))
	var full []string
	for _, d := range h.FullLogDirs {
		full = append(full, fmt.Sprintf("%s on broker %d", d.Dir, d.Broker))
	}
	facts.Add("Full disks", env.Bad(some(full)))
	return facts
}

// some names the first of a list that may be long.
func some(names []string) string {
	const most = 10
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}
