package metadata

import (
	"slices"

	"moldau.dev/moldau/internal/kafka"
)

// StoreView describes the object store that one broker sees.
type StoreView struct {
	// Owner identifies the cluster. It changes if the directories are marked as a copy, or if __remote_log_metadata is
	// created again.
	Owner string `json:"owner"`
	// ID is the random value in the object that names the cluster as the store's owner. It is empty if the store has no
	// such object.
	ID  string `json:"id"`
	URL string `json:"url"`
}

// StoreClaim says which object store the cluster uses, and which brokers are known to reach it (ADR 15). URLs cannot
// show that, because the same path can be a different directory on each machine.
type StoreClaim struct {
	// StoreView is the first view of this owner that had an ID.
	StoreView
	// Brokers lists the brokers whose last view had the same ID.
	Brokers []kafka.NodeID `json:"brokers"`
}

// StoreClaim returns the claim, or the zero value if no broker has reported a store.
func (im *Image) StoreClaim() (c StoreClaim) {
	im.readMark(storeClaimMark, &c)
	return c
}

// Record returns the metadata record that stores the claim.
func (c StoreClaim) Record() *ConfigRecord { return markRecord(storeClaimMark, c) }

// Matches reports whether a view shows the claimed store.
func (c StoreClaim) Matches(v StoreView) bool {
	return v.ID != "" && v.ID == c.ID && v.Owner == c.Owner
}

// With returns the claim after a broker has reported its view, and reports whether that differs from c.
func (c StoreClaim) With(broker kafka.NodeID, v StoreView) (_ StoreClaim, isChanged bool) {
	i := slices.Index(c.Brokers, broker)
	switch {
	case v.Owner != c.Owner && v.ID != "":
		return StoreClaim{v, []kafka.NodeID{broker}}, true
	case c.Matches(v) && i < 0:
		return StoreClaim{c.StoreView, append(slices.Clone(c.Brokers), broker)}, true
	case !c.Matches(v) && i >= 0:
		return StoreClaim{c.StoreView, slices.Delete(slices.Clone(c.Brokers), i, i+1)}, true
	}
	return c, false
}
