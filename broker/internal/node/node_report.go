package node

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/node/logdirs"
	"moldau.dev/moldau/broker/internal/security/certs"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/version"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/nodetag"
)

const (
	// reportTimeout limits the wait for the report of a controller.
	reportTimeout = 5 * time.Second
	// maxReportedCertificates limits a report to the certificates that expire first.
	maxReportedCertificates = 256
)

// nodeReports collects the facts for 'moldau doctor' from the node's subsystems. It implements cluster.NodeReports.
type nodeReports struct {
	shared            *sharedServer
	controllerAddress func(kafka.NodeID) (string, bool)
	// controllers has at most one connection to each controller, and a bounded queue for it.
	controllers *peer.Client
}

func (m *metadataLayer) newNodeReports() *nodeReports {
	options := m.shared.controllerPeers(m.role.controllerAddress)
	options.RequestTimeout = reportTimeout
	r := &nodeReports{shared: m.shared, controllerAddress: m.role.controllerAddress, controllers: peer.New(options)}
	m.shared.tasks.OnClose(r.controllers.Close)
	return r
}

// Local implements cluster.NodeReports.
func (r *nodeReports) Local() *nodetag.Report {
	s := r.shared
	b := s.settings.Broker()
	report := &nodetag.Report{
		Version:      version.Number,
		Listeners:    s.gateway.DescribeListeners(b, s.listeners),
		Certificates: r.certificates(),
		Access:       nodetag.AccessOf(config.Policy(s.static.Broker.Raw())),
	}
	report.HeldBack = s.background.heldBack()
	report.IgnoresDisklessDefault = b.IgnoresDisklessDefault()
	report.ListenerErrors = s.dynamicListeners.Failures()
	if shares := s.shares.Load(); shares != nil {
		report.ShareSkips = shares.Stats.Skips()
	}
	dirs := []string{b.MetadataDir}
	if b.IsBroker {
		dirs = append(dirs, b.LogDirs...)
	}
	sorts.Sort(dirs)
	for _, dir := range slices.Compact(dirs) {
		report.Dirs = append(report.Dirs, logdirs.Describe(s.cfg.hooks.FS, dir))
	}
	for _, bound := range s.sockets() {
		l := bound.Listener
		// Report the address of the socket, because a host name may resolve to a loopback address.
		if addr, err := netip.ParseAddrPort(bound.Socket.Addr().String()); err == nil {
			l.Host = addr.Addr().String()
			l.Port = int(addr.Port())
		}
		clientAuth := b.SSL.ForListener(l.Name, l.SecurityProtocol)["ssl.client.auth"]
		report.Listeners = append(report.Listeners, nodetag.KafkaListener(l, clientAuth))
	}
	return report
}

func (r *nodeReports) certificates() (all []nodetag.Certificate) {
	inUse := r.shared.keyring.Certificates()
	if https := r.shared.gateway.TLSContext(); https != nil {
		inUse = append(inUse, certs.CertificatesOf("HTTP", https)...)
	}
	sorts.SortStableFunc(inUse, func(a, b certs.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
	for _, c := range inUse[:min(len(inUse), maxReportedCertificates)] {
		all = append(all, nodetag.Certificate(c))
	}
	return all
}

// OfController implements cluster.NodeReports.
func (r *nodeReports) OfController(ctx context.Context, id kafka.NodeID) (*nodetag.Report, error) {
	if _, known := r.controllerAddress(id); !known {
		return nil, kafka.Errorf(kerr.BrokerNotAvailable, "Broker %d knows no controller %d.", r.shared.nodeID(), id)
	}
	send := func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
		resp, err := r.controllers.Do(ctx, id, req)
		if err != nil {
			return nil, kafka.Errorf(kerr.BrokerNotAvailable, "Broker %d cannot reach the controller: %v.",
				r.shared.nodeID(), err)
		}
		return resp, nil
	}
	report, err := nodetag.Read(ctx, send, nodetag.ControllerReport, int32(id))
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		// Do not pass this code on, because the client would conclude that its own permissions are insufficient. A
		// controller that ignores the query requires ALTER for DescribeCluster, which brokers need not have.
		return nil, kafka.Errorf(kerr.BrokerNotAvailable,
			"The controller has denied the query of broker %d. It may not run Moldau 0.2 or later.", r.shared.nodeID())
	}
	return report, err
}
