package connect

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/task"
	"moldau.dev/moldau/internal/connect/worker"
)

// reportMetric is a metric with one sample for each task that has reported.
type reportMetric struct {
	name, help string
	// kind limits the metric to sources or to sinks, unless it is empty.
	kind  catalog.Kind
	value func(*task.Report) int64
}

// reportMetrics returns the metrics of task.Report. Those of Kafka's MBeans have the names that the JMX exporter uses
// for them.
func reportMetrics() []reportMetric {
	const (
		source = "kafka_connect_source_task_metrics_"
		sink   = "kafka_connect_sink_task_metrics_"
		errors = "kafka_connect_task_error_metrics_"
		own    = "moldau_connect_task_"
	)
	read := func(r *task.Report) int64 { return r.Read }
	written := func(r *task.Report) int64 { return r.Written }
	active := (*task.Report).Pending
	return []reportMetric{
		{source + "source_record_poll_total", "Records that the source has produced.", catalog.Source, read},
		{source + "source_record_write_total", "Records written to Kafka.", catalog.Source, written},
		{source + "source_record_active_count", "Records that are not yet in Kafka.", catalog.Source, active},
		{sink + "sink_record_read_total", "Records read from Kafka.", catalog.Sink, read},
		{sink + "sink_record_send_total", "Records passed to the sink.", catalog.Sink, written},
		{sink + "sink_record_active_count", "Records that the sink has not finished.", catalog.Sink, active},
		{
			sink + "partition_count", "Partitions of the task.", catalog.Sink,
			func(r *task.Report) int64 { return int64(r.Partitions) },
		},
		{
			errors + "total_records_skipped", "Records skipped because of errors.tolerance.", "",
			func(r *task.Report) int64 { return r.Skipped },
		},
		{errors + "total_retries", "Repeated operations.", "", func(r *task.Report) int64 { return r.Retries }},
		{
			errors + "deadletterqueue_produce_requests", "Records written to the dead-letter topic.", catalog.Sink,
			func(r *task.Report) int64 { return r.DeadLetters },
		},
		{
			own + "lag_records", "Offsets that the task has not read.", catalog.Sink,
			func(r *task.Report) int64 { return r.Lag },
		},
		{
			own + "memory_bytes",
			"Memory of the task's process.",
			"",
			func(r *task.Report) int64 { return r.MemoryBytes },
		},
		{
			own + "goroutines", "Goroutines of the task's process.", "",
			func(r *task.Report) int64 { return r.Goroutines },
		},
		{
			own + "retrying", "1 while the task retries a temporary error.", "",
			func(r *task.Report) int64 { return int64(toFloat(r.Problem != "")) },
		},
	}
}

// writeMetrics writes the metrics of a worker in the Prometheus text format.
func writeMetrics(w io.Writer, health api.Health, tasks []worker.LocalTask) error {
	var e exposition
	e.begin("moldau_connect_worker_healthy", "1 if the worker is a member of its group, or has no connectors yet.")
	e.sample(toFloat(health.Status == api.Healthy))
	e.writeCounts(tasks)
	e.begin("kafka_connect_connector_task_metrics_status", "1 for the state of the task.")
	for _, t := range tasks {
		e.taskSample(t, 1, "status", strings.ToLower(string(t.State)))
	}
	e.begin("moldau_connect_task_restarts_total", "Restarts after failures.")
	for _, t := range tasks {
		e.taskSample(t, float64(t.Restarts))
	}
	e.writeIncidents(tasks)
	e.writeReports(slices.DeleteFunc(tasks, func(t worker.LocalTask) bool { return t.Report == nil }))
	_, err := e.WriteTo(w)
	return err
}

// exposition collects metrics in the Prometheus text format.
type exposition struct {
	bytes.Buffer
	name string
}

func (e *exposition) writeCounts(tasks []worker.LocalTask) {
	const prefix = "kafka_connect_connect_worker_metrics_"
	counts := map[string]map[string]float64{}
	for _, t := range tasks {
		if counts[t.Connector] == nil {
			counts[t.Connector] = map[string]float64{}
		}
		counts[t.Connector][strings.ToLower(string(t.State))]++
		counts[t.Connector]["total"]++
	}
	e.begin(prefix+"connector_count", "Connectors that have tasks on the worker.")
	e.sample(float64(len(counts)))
	e.begin(prefix+"task_count", "Tasks on the worker.")
	e.sample(float64(len(tasks)))
	for _, state := range []string{"total", "running", "paused", "failed", "restarting", "unassigned"} {
		e.begin(prefix+"connector_"+state+"_task_count", "Tasks of the connector on the worker: "+state+".")
		for _, name := range sorts.SortedKeys(counts) {
			e.sample(counts[name][state], "connector", name)
		}
	}
}

func (e *exposition) writeIncidents(tasks []worker.LocalTask) {
	e.begin("moldau_connect_task_incident_timestamp_seconds",
		"Time of the last unexpected skip for a reason, or of an alert that an earlier run of the task has left.")
	for _, t := range tasks {
		for _, i := range t.Incidents {
			kind := "skip"
			if i.IsAlert() {
				kind = "alert"
			}
			e.taskSample(t, float64(i.Time.Unix()), "kind", kind, "name", i.Name)
		}
	}
}

func (e *exposition) writeReports(tasks []worker.LocalTask) {
	for _, m := range reportMetrics() {
		e.begin(m.name, m.help)
		for _, t := range tasks {
			if m.kind == "" || m.kind == t.Kind {
				e.taskSample(t, float64(m.value(t.Report)))
			}
		}
	}
	e.begin("moldau_connect_task_skipped_records_total", "Records that the task has skipped, by reason.")
	for _, t := range tasks {
		for _, reason := range sorts.SortedKeys(t.Report.Skips) {
			e.taskSample(t, float64(t.Report.Skips[reason]),
				"reason", string(reason), "expected", strconv.FormatBool(reason.IsExpected()))
		}
	}
	e.begin("moldau_connect_task_alert", "1 for each alert that the connector has raised.")
	for _, t := range tasks {
		for _, name := range sorts.SortedKeys(t.Report.Alerts) {
			e.taskSample(t, 1, "alert", name)
		}
	}
	e.begin("moldau_connect_task_gauge", "A value that the connector measures. Its name ends with the unit.")
	for _, t := range tasks {
		for _, name := range sorts.SortedKeys(t.Report.Gauges) {
			e.taskSample(t, t.Report.Gauges[name], "name", name)
		}
	}
}

func (e *exposition) begin(name, help string) {
	e.name = name
	kind := "gauge"
	if strings.HasSuffix(name, "_total") {
		kind = "counter"
	}
	fmt.Fprintf(&e.Buffer, "# HELP %s %s\n# TYPE %[1]s %[3]s\n", name, help, kind)
}

func (e *exposition) taskSample(t worker.LocalTask, value float64, labels ...string) {
	e.sample(value, append([]string{"connector", t.Connector, "task", strconv.Itoa(t.ID)}, labels...)...)
}

// sample adds a sample to the current metric. labels holds pairs of a name and a value.
func (e *exposition) sample(value float64, labels ...string) {
	e.WriteString(e.name)
	separator := "{"
	for pair := range slices.Chunk(labels, 2) {
		text := strings.ToValidUTF8(pair[1], "?")
		for _, escape := range [][2]string{{`\`, `\\`}, {`"`, `\"`}, {"\n", `\n`}} {
			text = strings.ReplaceAll(text, escape[0], escape[1])
		}
		fmt.Fprintf(&e.Buffer, `%s%s="%s"`, separator, pair[0], text)
		separator = ","
	}
	if len(labels) > 0 {
		e.WriteByte('}')
	}
	fmt.Fprintf(&e.Buffer, " %s\n", strconv.FormatFloat(value, 'f', -1, 64))
}

func toFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
