package config

import "strconv"

// adaptToMemoryLimit changes the defaults of the node's two largest buffers, so that they fit into its container.
//
// Differs from Kafka: in a container with a memory limit, queued.max.request.bytes defaults to a quarter of the limit,
// and log.cleaner.dedupe.buffer.size to at most an eighth. Kafka's defaults do not depend on the available memory, so a
// burst of large requests can make the kernel kill the broker.
func (l *loader) adaptToMemoryLimit() {
	limit := l.src.MemoryLimit
	if limit <= 0 {
		return
	}
	if !l.isExplicit("queued.max.request.bytes") {
		// The queue must hold the largest request.
		l.setDefault("queued.max.request.bytes", max(limit/4, l.number("socket.request.max.bytes")))
	}
	if !l.isExplicit("log.cleaner.dedupe.buffer.size") && limit/8 < l.number("log.cleaner.dedupe.buffer.size") {
		// Each cleaner thread needs more than 1 MiB.
		l.setDefault("log.cleaner.dedupe.buffer.size", max(limit/8, l.number("log.cleaner.threads")*2<<20))
	}
}

func (l *loader) setDefault(name string, value int64) { l.set(name, strconv.FormatInt(value, 10), "") }

// number returns the value of an integer key, or its default if the key is not set or is invalid. An invalid value is
// reported later, when the keys are parsed.
func (l *loader) number(name string) int64 {
	if n, err := strconv.ParseInt(javaTrim(l.explicit[name]), 10, 64); err == nil {
		return n
	}
	key, _ := BrokerKeys().Lookup(name)
	if n, ok := key.Default.(int32); ok {
		return int64(n)
	}
	n, _ := key.Default.(int64)
	return n
}
