package controller

import "moldau.dev/moldau/internal/kafka"

// isDecommissioning reports whether the decommission of a node is in progress or complete.
func (c *Core) isDecommissioning(id kafka.NodeID) bool { return c.image.IsDecommissioning(id) }
