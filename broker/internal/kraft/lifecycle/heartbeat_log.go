package lifecycle

import "time"

// heartbeatWarningInterval is how often the warning about failing heartbeats is repeated.
const heartbeatWarningInterval = time.Minute

// heartbeatLog logs failing heartbeats. A few failures are part of every change of the active controller, so it warns
// only when they have lasted for half the session timeout.
type heartbeatLog struct {
	o *Options
	// failingSince is when the first of the consecutive failed heartbeats was sent, and warnedAt is when the last
	// warning about them was logged. Both are zero after a success.
	failingSince, warnedAt time.Time
}

// failed records that the heartbeat that was sent at the given time has failed.
func (h *heartbeatLog) failed(sent time.Time, err error) {
	if h.failingSince.IsZero() {
		h.failingSince = sent
	}
	failing := time.Since(h.failingSince)
	if failing < h.o.SessionTimeout/2 || time.Since(h.warnedAt) < heartbeatWarningInterval {
		h.o.Logger.Debug("The heartbeat to the controller failed", "brokerId", int32(h.o.NodeID), "err", err)
		return
	}
	h.warnedAt = time.Now()
	h.o.Logger.Warn("The heartbeats to the controller are failing", "brokerId", int32(h.o.NodeID),
		"for", failing.Round(time.Second).String(), "err", err,
		"hint", "check that a majority of the controllers is running, and that this node can reach them")
}

func (h *heartbeatLog) succeeded() {
	if !h.warnedAt.IsZero() {
		h.o.Logger.Info("The heartbeats to the controller succeed again", "brokerId", int32(h.o.NodeID))
	}
	h.failingSince = time.Time{}
	h.warnedAt = time.Time{}
}
