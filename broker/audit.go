package broker

import (
	"context"
	"fmt"

	"moldau.dev/moldau/broker/internal/api"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/broker/internal/security/audit"
	"moldau.dev/moldau/internal/kafka/config"
)

// startAudit begins the audit trail, before anybody is let in. A node that cannot write its file
// does not start.
func (n *Node) startAudit(ctx context.Context, static *config.Static) error {
	b := static.Broker
	if n.audit = audit.New(b, n.logger); n.audit == nil {
		if b.AuditTopic != "" {
			n.logger.Warn("This controller keeps no audit trail: only brokers write to moldau.audit.topic", "hint", "set moldau.audit.file")
		}
		return nil
	}
	if outlet := n.audit.File; outlet != nil {
		file := audit.File{FS: n.cfg.fs, Name: b.AuditFile, MaxBytes: b.AuditMaxBytes}
		if err := file.Write(ctx, nil); err != nil {
			return fmt.Errorf("moldau.audit.file, set %s: %w; name a file in a directory that exists, and that this user may write to", static.Place("moldau.audit.file"), err)
		}
		n.onStop("audit file", func(ctx context.Context) error { return outlet.Flush(ctx, file) })
		n.run("audit file", func(ctx context.Context) error { return outlet.Run(ctx, file) })
	}
	n.run("audit trail", n.audit.Run)
	return nil
}

// audited has the handlers of a table record what they change.
func (n *Node) audited(table []api.API) []api.API {
	for i := range table {
		table[i].Handle = n.audit.Changes(table[i].Handle)
	}
	return table
}

// openAuditTopic comes before clients are let in, so that a stop writes once more when they are gone.
func (n *Node) openAuditTopic(_ context.Context, static *config.Static) error {
	b := static.Broker
	if b.AuditTopic == "" {
		return nil
	}
	peers := n.brokerPeers(b)
	peers.ClientID = audit.ClientID
	n.auditTopic = audit.Topic{
		Name: b.AuditTopic, NodeID: b.NodeID, Image: n.replicas.Image, Brokers: peer.New(peers),
		Create: func(ctx context.Context) error { return n.creator.Create(ctx, channel.Caller{}, b.AuditTopic) },
	}
	n.onStop("audit topic", func(ctx context.Context) error {
		defer n.auditTopic.Brokers.Close()
		if err := n.audit.Topic.Flush(ctx, n.auditTopic); err != nil {
			n.logger.Warn("The last lines of the audit trail are not in its topic", "error", err, "hint", "set moldau.audit.file too, which needs no other broker")
		}
		return nil
	})
	return nil
}

// writeAuditTopic comes last, so that a stop begins by writing: the last broker cannot do it later.
func (n *Node) writeAuditTopic(_ context.Context, static *config.Static) error {
	if static.Broker.AuditTopic == "" {
		return nil
	}
	n.onStop("audit topic", func(ctx context.Context) error {
		_ = n.audit.Topic.Flush(ctx, n.auditTopic) // It is tried again.
		return nil
	})
	n.run("audit topic", func(ctx context.Context) error { return n.audit.Topic.Run(ctx, n.auditTopic) })
	return nil
}
