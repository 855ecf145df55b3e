package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// backupPolling sets the delays between two polls of a running backup.
var backupPolling = backoff.Policy{Min: 20 * time.Millisecond, Max: time.Second}

// BackupStatus returns the restore points of the cluster and the state of its backups. The URL in the result is empty
// if the cluster has no store. It requires the DESCRIBE permission on the cluster. The error matches
// rpc.ErrUnsupported if the cluster runs Apache Kafka.
func (cl *Client) BackupStatus(ctx context.Context) (status storetag.BackupStatus, err error) {
	defer convertError(&err)
	broker, err := cl.backupBroker(ctx)
	if err != nil {
		return status, err
	}
	return callBroker(ctx, cl, broker, storetag.DescribeBackups, struct{}{})
}

// CreateBackup creates a restore point that has all records that were committed before the call, and waits until it is
// complete. The backup continues if ctx ends. It requires the ALTER and DESCRIBE permissions on the cluster.
func (cl *Client) CreateBackup(ctx context.Context) (point storetag.RestorePoint, err error) {
	defer convertError(&err)
	defer cl.progressDone()
	broker, err := cl.backupBroker(ctx)
	if err != nil {
		return point, err
	}
	id, err := cl.startBackup(ctx, broker)
	for poll := 0; err == nil; poll++ {
		var status storetag.BackupStatus
		if status, err = callBroker(ctx, cl, broker, storetag.DescribeBackups, struct{}{}); err != nil {
			break
		}
		i := slices.IndexFunc(status.Points, func(p storetag.RestorePoint) bool { return p.ID == id })
		switch running, failure := status.Running, status.LastFailure; {
		case running != nil && running.ID == id:
			cl.progressf("Creating the restore point %s: %d of %d partitions are uploaded",
				id, running.Uploaded, running.Partitions)
		case i >= 0:
			return status.Points[i], nil
		case failure != nil && failure.ID == id:
			return point, fmt.Errorf("the backup has failed: %s", failure.Error)
		case status.StoreError != "":
			return point, fmt.Errorf("the result of the backup %s is unknown: %s", id, status.StoreError)
		default:
			return point, withHint(fmt.Errorf("broker %d no longer knows the backup %s", broker, id),
				"the broker may have restarted; create another backup")
		}
		err = pause.For(ctx, backupPolling.Delay(poll))
	}
	return point, err
}

// startBackup starts a backup as soon as the broker runs no other, and returns the ID of the restore point.
func (cl *Client) startBackup(ctx context.Context, broker int32) (string, error) {
	for poll := 0; ; poll++ {
		id, err := callBroker(ctx, cl, broker, storetag.StartBackup, struct{}{})
		if !errors.Is(err, kerr.OperationNotAttempted) {
			return id, err
		}
		cl.progressf("Waiting for the end of another backup")
		if err := pause.For(ctx, backupPolling.Delay(poll)); err != nil {
			return "", err
		}
	}
}

// backupBroker returns the ID of the broker that runs the periodic backups.
func (cl *Client) backupBroker(ctx context.Context) (int32, error) {
	brokers, err := cl.kadm.ListBrokers(ctx)
	if err != nil {
		return 0, err
	}
	if len(brokers) == 0 {
		return 0, client.ExplainError(kerr.BrokerNotAvailable, "")
	}
	return slices.Min(brokers.NodeIDs()), nil
}

// callBroker makes a private call to one broker, and explains its errors to the user.
func callBroker[Args, Result any](
	ctx context.Context, cl *Client, broker int32, method rpc.Method[Args, Result], args Args,
) (result Result, err error) {
	result, err = rpc.Call(ctx, cl.kgo.Broker(int(broker)).RetriableRequest, method, args)
	if rejection, ok := errors.AsType[*kafka.Error](err); ok {
		if errors.Is(rejection.Code, kerr.KafkaStorageError) {
			// The message is about the object store, so the usual hint about the broker's disk would mislead.
			return result, errors.New(rejection.Message)
		}
		return result, client.ExplainError(rejection.Code, rejection.Message)
	}
	if errors.Is(err, rpc.ErrUnsupported) {
		return result, withHint(err, "it needs brokers that run Moldau with tiered storage")
	}
	return result, err
}
