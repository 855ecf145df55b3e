//go:build e2e

package platform

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/test/harness/growth"
	"moldau.dev/moldau/test/harness/moldau"
)

// panel is a group of measures with the same unit and the same tolerance.
type panel struct {
	title string
	// tolerance is the growth that does not count as a leak. It is 0 if the measures need not be bounded.
	tolerance float64
}

func (p panel) isBounded() bool { return p.tolerance > 0 }

var (
	nodeMemory = panel{"Private memory of the nodes, MiB", 8}
	nodeHeap   = panel{"Live heap of the nodes, MiB", 2}
	taskMemory = panel{"Private memory of the Connect tasks, MiB", 4}
	// The row caches take hours to fill with the keys of closed windows, although they have their smallest size.
	streamsMemory = panel{"Private memory of the SQL processes and the application, MiB", 12}
	goroutines    = panel{"Goroutines", 5}
	descriptors   = panel{"File descriptors", 8}
	// Go starts a thread when the others are blocked, and never ends it. Each stall of the machine can add some.
	threads        = panel{"Threads", 8}
	brokerTopics   = panel{"Internal topics of the brokers, all replicas, MiB", 0.25}
	serviceTopics  = panel{"Internal topics of the services, all replicas, MiB", 0.25}
	streamsTopics  = panel{"Changelogs and repartition topics, all replicas, MiB", 0.25}
	localFiles     = panel{"State stores, caches and other local files, MiB", 1}
	storeObjects   = panel{"Iceberg metadata and other bounded objects in the store, MiB", 1}
	growingData    = panel{"Data that grows by design, MiB", 0}
	processorUsage = panel{"CPU, % of a core", 0}

	allPanels = []panel{
		nodeMemory, nodeHeap, taskMemory, streamsMemory, goroutines, descriptors, threads, brokerTopics, serviceTopics,
		streamsTopics, localFiles, storeObjects, growingData, processorUsage,
	}
)

// requiredMeasures has parts of names. It keeps a run from passing because the test no longer finds something.
var requiredMeasures = []string{
	"production-1 heap", "production-1 SQL goroutines", "task capture-0 goroutines", "application goroutines",
	kafka.ConsumerOffsetsTopic, kafka.TransactionStateTopic, kafka.ShareGroupStateTopic, kafka.RemoteLogMetadataTopic,
	"__cluster_metadata", "_schemas", "connect-offsets", "-definitions", "-changelog", "-repartition", auditTopic,
	"SQL state", "application state", "Iceberg metadata", "tier of " + topicOf("stock"),
}

// measure is a series with the panel that shows it.
type measure struct {
	growth.Series
	panel panel
}

// record adds a value to the current sample.
func (s *soak) record(p panel, name string, value float64) {
	if s.measures[name] == nil {
		s.measures[name] = &measure{growth.Series{Name: name}, p}
	}
	s.measures[name].Add(s.elapsed, value)
}

func (s *soak) sortedMeasures() (all []*measure) {
	for _, name := range slices.Sorted(maps.Keys(s.measures)) {
		all = append(all, s.measures[name])
	}
	return all
}

func (s *soak) hasMeasure(partOfName string) bool {
	return slices.ContainsFunc(s.sortedMeasures(), func(m *measure) bool {
		return strings.Contains(m.Name, partOfName) && len(m.Points) > 0
	})
}

// sample measures all processes and files once. A value that is unavailable leaves a gap.
func (s *soak) sample() {
	ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
	defer cancel()
	previous := s.elapsed
	s.elapsed, s.cpuUsed = time.Since(s.loadBegan), map[string]float64{}
	for _, n := range slices.Concat(s.cluster.nodes, s.standby.nodes) {
		s.sampleNode(ctx, n)
	}
	metrics := growth.Scrape(ctx, http.DefaultClient, "http://"+s.application.config.Metrics+runtimeMetricsPath)
	s.sampleProcess("application", s.application.PID(), streamsMemory, metrics.Get("go_goroutines"))
	s.sampleFiles()
	s.countCPU("the test", os.Getpid(), growth.MeasureProcess(os.Getpid()))
	for name, seconds := range s.cpuUsed {
		s.record(processorUsage, "CPU of "+name, 100*seconds/(s.elapsed-previous).Seconds())
	}
}

func (s *soak) countCPU(name string, pid int, used growth.Process) {
	if before, ok := s.cpuSeconds[pid]; ok {
		s.cpuUsed[name] = used.CPUSeconds - before
	}
	s.cpuSeconds[pid] = used.CPUSeconds
}

// taskArguments matches the command line of a Connect task, and captures its connector and its index.
var taskArguments = regexp.MustCompile(`--run="([^"]+)" (\d+)`)

func (s *soak) sampleNode(ctx context.Context, n *node) {
	metrics := growth.Scrape(ctx, newHTTPClient(s.t, s.certFile("ca.pem"), []string{n.http}), balancedURL+"/metrics")
	s.sampleProcess(n.name, n.PID(), nodeMemory, metrics.Get("go_goroutines"))
	// With GOGC=100, the next collection is due at twice the live heap.
	s.record(nodeHeap, n.name+" heap", metrics.Get("go_memstats_next_gc_bytes")/2/growth.MiB)
	children, _ := moldau.Children(ctx, n.PID()) // A failure leaves a gap.
	for pid, arguments := range children {
		if m := taskArguments.FindStringSubmatch(arguments); m != nil {
			count := metrics.Get(fmt.Sprintf("moldau_connect_task_goroutines{connector=%q,task=%q}", m[1], m[2]))
			s.sampleProcess("task "+m[1]+"-"+m[2], pid, taskMemory, count)
		} else if strings.Contains(arguments, "--service-id") {
			s.sampleProcess(n.name+" SQL", pid, streamsMemory, metrics.Get("moldau_sql_process_goroutines"))
		}
	}
}

func (s *soak) sampleProcess(name string, pid int, memory panel, goroutineCount float64) {
	if earlier, ok := s.pids[name]; ok && earlier != pid {
		s.logf("%s has restarted", name)
		s.restarts = append(s.restarts, s.elapsed)
		if s.elapsed > *soakDuration/4 {
			s.problems = append(s.problems,
				fmt.Sprintf("A restart can hide a leak: %s after %v", name, s.elapsed.Round(time.Second)))
		}
	}
	used := growth.MeasureProcess(pid)
	s.pids[name] = pid
	s.countCPU(name, pid, used)
	s.record(memory, name+" memory", used.Private)
	s.record(goroutines, name+" goroutines", goroutineCount)
	s.record(descriptors, name+" descriptors", used.Files)
	s.record(threads, name+" threads", used.Threads)
}

// fileGroup names the files whose sizes add up to one measure.
type fileGroup struct {
	panel panel
	name  string
}

// sampleFiles measures every file of the platform. A file that the test does not know must be bounded too.
func (s *soak) sampleFiles() {
	sizes := map[fileGroup]float64{}
	for _, m := range s.measures {
		if m.panel == localFiles || m.panel == storeObjects {
			sizes[fileGroup{m.panel, m.Name}] = 0 // The files may be gone.
		}
	}
	add := func(dir string, groupOf func(path string) fileGroup) {
		growth.MeasureFiles(dir, func(path string, size float64) { sizes[groupOf(path)] += size })
	}
	for _, c := range []*cluster{s.cluster, s.standby} {
		for _, n := range c.nodes {
			add(n.dir, func(path string) fileGroup { return s.groupOfNodeFile(c, path) })
		}
	}
	add(s.application.config.StateDir, func(string) fileGroup { return fileGroup{localFiles, "application state"} })
	add(s.store.bucket.(directoryBucket).target, s.groupOfObject)
	add(s.logs, func(path string) fileGroup {
		if strings.HasSuffix(path, ".audit") {
			return fileGroup{growingData, "audit files"}
		}
		return fileGroup{growingData, "logs of the processes"}
	})
	for group, size := range sizes {
		if s.measures[group.name] == nil { // Until now, these files had the size 0.
			series := growth.Series{Name: group.name, Points: slices.Clone(s.zeros)}
			s.measures[group.name] = &measure{series, group.panel}
		}
		s.record(group.panel, group.name, size)
	}
	s.zeros = append(s.zeros, growth.Point{At: s.elapsed})
}

var (
	partitionFile = regexp.MustCompile(`^data/([^/]+)-\d+/`)
	tierObject    = regexp.MustCompile(`/([^/]+?)(-\d+)?-[\w-]{22}/`)
	tableObject   = regexp.MustCompile(`/iceberg/([^/]+)/[^/]+/(data|metadata)/`)
)

func (s *soak) groupOfNodeFile(c *cluster, path string) fileGroup {
	switch m := partitionFile.FindStringSubmatch(path); {
	case m != nil:
		return s.groupOfTopic(c, m[1])
	case strings.HasPrefix(path, "data/.sql-state/"):
		return fileGroup{localFiles, c.name + " SQL state"}
	case strings.HasPrefix(path, "data/.remote-cache/"):
		return fileGroup{localFiles, c.name + " cache of the tier"}
	case strings.HasPrefix(path, "data/remote-log-metadata.snapshot"):
		return fileGroup{growingData, c.name + " snapshots of the remote log metadata"}
	}
	return fileGroup{localFiles, c.name + " other files"}
}

func (s *soak) groupOfTopic(c *cluster, topic string) fileGroup {
	name := c.name + " " + topic
	switch isInternal := s.isInternal(c, topic); {
	case !isInternal && c == s.standby:
		return fileGroup{growingData, "standby copies of topics"}
	case isResult(topic), topic == kafka.RemoteLogMetadataTopic:
		return fileGroup{growingData, name}
	case !isInternal: // The captured topics are constant, or move to the store.
		return fileGroup{localFiles, name}
	case strings.HasPrefix(topic, "__"):
		return fileGroup{brokerTopics, name}
	case strings.HasSuffix(topic, "-changelog"), strings.HasSuffix(topic, "-repartition"):
		return fileGroup{streamsTopics, name}
	}
	return fileGroup{serviceTopics, name}
}

func (s *soak) groupOfObject(path string) fileGroup {
	group, hasAllOrders := fileGroup{storeObjects, "other objects"}, false
	if m := tableObject.FindStringSubmatch(path); m != nil {
		group.name, hasAllOrders = "Iceberg "+m[2]+" of "+m[1], m[1] == topicOf("orders") && m[2] == "data"
	} else if m := tierObject.FindStringSubmatch(path); m != nil {
		group.name, hasAllOrders = "tier of "+m[1], m[1] == topicOf("orders") || isResult(m[1])
	} else if strings.HasPrefix(path, s.archive+"/") {
		group.name, hasAllOrders = "S3 archive", true
	}
	if hasAllOrders {
		group.panel = growingData
	}
	return group
}

// isResult reports whether a topic keeps all results of a query or of the application, for the check at the end.
func isResult(topic string) bool {
	return slices.Contains([]string{salesTopic, revenueTopic, totalsTopic, windowsTopic}, topic)
}

// isInternal reports whether a topic has the state of a part in that cluster, and not records of the pipeline.
func (s *soak) isInternal(c *cluster, topic string) bool {
	isOfStreams := strings.HasPrefix(topic, applicationID+"-") || strings.HasPrefix(topic, kafka.SQLPrefix)
	return !strings.HasPrefix(topic, topicOf("")) && !isResult(topic) && (c != s.standby || !isOfStreams)
}
