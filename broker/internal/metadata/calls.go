package metadata

import "moldau.dev/moldau/internal/kafka/extension/rpc"

// These are the private calls with which a broker makes the active controller change the metadata. They are sent with
// channel.CallSender.
var (
	// RestoreStep advances a restore by one stage. Its argument is the result of EncodeAll for the record of the new
	// Restore, followed by the records to import. Its result is empty.
	RestoreStep = rpc.Method[rpc.Raw, rpc.Raw]{Name: "restore-step"}
	// ChangeMirror changes a mirror and its topics atomically (ADR 24).
	ChangeMirror = rpc.Method[MirrorChange, MirrorResult]{Name: "change-mirror"}
	// ReportStoreView adds the broker's view of the object store to the cluster's StoreClaim. Its result is empty.
	ReportStoreView = rpc.Method[StoreView, rpc.Raw]{Name: "report-store-view"}
)
