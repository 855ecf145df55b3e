package admin

import (
	"fmt"
	"time"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

func (s *session) disklessBrokersTable(brokers []admin.BrokerStore) *cmdline.Table {
	table := cmdline.NewTable(s.env,
		">BROKER", "DISKLESS", ">BUFFER", ">CACHE", ">UPLOADS", ">DOWNLOADS", ">SAME-RACK", ">JOURNAL-LAG")
	for _, b := range brokers {
		d := b.Diskless
		if d == nil {
			table.Row(b.Broker, s.env.Bad("unsupported"), "-", "-", "-", "-", "-", "-")
			continue
		}
		sameRack := "-"
		if d.ProducedBytes > 0 {
			sameRack = fmt.Sprintf("%d%%", 100*d.SameRackBytes/d.ProducedBytes)
		}
		journalLag := "unknown"
		if d.HasJournalLag() {
			journalLag = human.Duration(time.Duration(d.JournalLagMs/1000) * time.Second)
		}
		table.Row(b.Broker, s.disklessState(d), human.Bytes(d.BufferBytes), human.Bytes(d.CacheBytes), d.Uploads,
			d.Downloads, sameRack, journalLag)
	}
	return table
}

func (s *session) disklessState(d *storetag.DisklessStatus) string {
	switch {
	case d.UploadError != "" || d.ReadError != "" || d.JournalError != "":
		return s.env.Bad("failing")
	case d.Suspended != "":
		return s.env.Warn("suspended")
	default:
		return s.env.Good("ok")
	}
}

// disklessNotes returns the problems of diskless topics, if the cluster uses them.
func disklessNotes(status *admin.StoreStatus) (notes []string) {
	if !status.UsesDiskless() {
		return nil
	}
	for _, b := range status.Brokers {
		add := func(problem, cause string) {
			if cause != "" {
				notes = append(notes, fmt.Sprintf("Broker %d %s: %s", b.Broker, problem, cause))
			}
		}
		if d := b.Diskless; d != nil {
			add("writes diskless topics to disk", d.Suspended)
			add("cannot upload diskless records", d.UploadError)
			add("cannot read diskless records", d.ReadError)
			add("cannot write its journal", d.JournalError)
			if d.Cleanup != nil {
				add("cannot delete unused objects", d.Cleanup.Error)
			}
		}
	}
	return notes
}

// describeDiskless returns the mode of a topic for which admin.HasDiskless is true.
func describeDiskless(u storetag.Usage) string {
	mode := "yes"
	if u.DisklessPartitions == 0 {
		mode = "no longer"
	}
	return fmt.Sprintf("%s, %s in shared objects", mode, human.Bytes(u.DisklessBytes))
}
