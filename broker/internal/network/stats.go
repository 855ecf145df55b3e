package network

// Stats is a snapshot of a server's resource usage, for metrics.
type Stats struct {
	// RequestBytes is the memory used by in-flight frames. MaxRequestBytes is its limit (queued.max.request.bytes), or
	// 0 for no limit.
	RequestBytes, MaxRequestBytes int64
	// InFlight is the number of requests that have been read but whose responses have not been written.
	InFlight int
	// Software counts the open connections by listener and client software. Clients choose the software names, so the
	// map may have one entry per connection.
	Software map[ListenerSoftware]int
}

// ListenerSoftware is a pair of a listener and a client software name and version, by which connections are counted.
type ListenerSoftware struct {
	Listener string
	ClientSoftware
}

// Stats returns the server's current statistics. Its cost is proportional to the number of connections.
func (s *Server) Stats() Stats {
	stats := Stats{Software: make(map[ListenerSoftware]int)}
	stats.RequestBytes, stats.MaxRequestBytes = s.memory.usage()
	for _, c := range s.openConns() {
		stats.Software[ListenerSoftware{c.Listener, c.Software()}]++
		c.mu.Lock()
		stats.InFlight += c.inFlight
		c.mu.Unlock()
	}
	return stats
}

func (m *requestMemory) usage() (used, limit int64) {
	m.lock()
	defer m.unlock()
	return m.small + m.large, m.max
}
