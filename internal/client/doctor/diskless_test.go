package doctor_test

import (
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// withDiskless returns a change that makes the topic diskless, sets the status of broker 2, and applies changes.
func withDiskless(status storetag.DisklessStatus, changes ...func(*Facts)) func(*Facts) {
	return func(f *Facts) {
		withStore(func(s *admin.StoreStatus) { s.Topics[0].DisklessPartitions, s.Brokers[1].Diskless = 1, &status })(f)
		for _, change := range changes {
			change(f)
		}
	}
}

func disklessScenarios() []scenario {
	type status = storetag.DisklessStatus
	switchBack := func(f *Facts) { f.Store.Value.Topics[0].DisklessPartitions = 0 }
	return []scenario{
		{"a healthy diskless topic", withDiskless(status{ProducedBytes: gib, SameRackBytes: gib}), "", ""},
		{"suspended diskless topics", withDiskless(status{Suspended: "old"}), "diskless warning", "broker 2: old"},
		{"a diskless default without a store", func(f *Facts) {
			f.Nodes[1].Report.IgnoresDisklessDefault = true
		}, "diskless warning", "log.diskless.enable=true has no effect"},
		{"a suspension without diskless topics", withDiskless(status{Suspended: "old"}, switchBack), "", ""},
		{"a failed diskless upload", withDiskless(status{UploadError: "denied"}), "diskless critical", "2: denied"},
		{"a failed diskless read", withDiskless(status{ReadError: "gone"}, switchBack), "diskless critical", "2: gone"},
		{"a failing journal", withDiskless(status{JournalError: "denied"}), "diskless warning", "journal"},
		{"a failing cleanup", withDiskless(status{
			Cleanup: &storetag.DisklessCleanup{Objects: 1, Error: "broker 3 is down"},
		}, switchBack), "diskless warning", "broker 3 is down"},
		{"diskless records without uploads", withDiskless(status{}, switchBack, func(f *Facts) {
			f.Store.Value.Topics[0].DisklessBytes, f.Store.Value.Topics[0].CopyDisabled = 10, true
		}), "diskless warning", "orders: 10 B"},
		{"diskless topics without backups", withDiskless(status{JournalError: "disabled"}, func(f *Facts) {
			f.Store.Value.Backups = admin.StoreBackups{}
		}), "diskless warning", "no restore point"},
		{"diskless topics without racks", withDiskless(status{ProducedBytes: gib}, func(f *Facts) {
			f.Nodes[0].Rack, f.Nodes[1].Rack, f.Nodes[2].Rack = nil, nil, nil
		}), "diskless info", "no racks"},
		{"a rack without a diskless replica", withDiskless(status{}, func(f *Facts) {
			setReplicas(f, 1, 2)
		}), "min-isr warning, diskless warning", "lacks replicas in some racks"},
		{"producers without racks", withDiskless(status{ProducedBytes: gib}), "diskless info", "100% of"},
		{"few bytes without a rack", withDiskless(status{ProducedBytes: 1000}), "", ""},
	}
}
