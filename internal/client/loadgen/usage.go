package loadgen

// usage is a snapshot of the resource usage of the brokers and of this process.
type usage struct {
	// cpu is the CPU time of the brokers, and own is the CPU time of this process, both in seconds.
	cpu, own float64
	// rss is the resident memory of the brokers, in bytes.
	rss int64
	// isPartial is true if the usage of a broker could not be read, for example because its process has exited.
	isPartial bool
}

// since returns the CPU time that was used between an earlier sample and u. The resident memory in the result is that
// of u.
func (u usage) since(from usage) usage {
	return usage{cpu: u.cpu - from.cpu, own: u.own - from.own, rss: u.rss, isPartial: u.isPartial || from.isPartial}
}

// usage returns the current resource usage of the brokers and of this process.
func (c *Cluster) usage() usage {
	u := usage{own: ownCPUSeconds()}
	for _, pid := range c.pids {
		p, err := ReadProcess(pid)
		u.isPartial = u.isPartial || err != nil
		u.cpu += p.CPUSeconds
		u.rss += p.RSS
	}
	return u
}

// Process is a snapshot of the resource usage of a process.
type Process struct {
	// CPUSeconds is the sum of user and system CPU time.
	CPUSeconds float64
	// RSS is resident memory, in bytes.
	RSS int64
	// Files is the number of open file descriptors.
	Files int
}
