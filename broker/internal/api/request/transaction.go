package request

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
)

// Transaction builds a request to the transaction coordinator for the given transactional ID, producer ID and epoch.
// The API version of the client's request determines the transaction protocol version (KIP-890).
func (rc *Context) Transaction(id string, producerID int64, epoch int16) txnstate.Request {
	req := txnstate.Request{
		TransactionalID: id,
		Producer:        txnstate.Producer{ID: kafka.ProducerID(producerID), Epoch: kafka.ProducerEpoch(epoch)},
	}
	switch key := kmsg.Key(rc.Key); {
	case key == kmsg.Produce && rc.Version >= 12,
		(key == kmsg.EndTxn || key == kmsg.TxnOffsetCommit) && rc.Version >= 5:
		req.Version = txnstate.V2
	default:
		req.Connection = rc.Connection()
	}
	return req
}

// Connection returns the number and the opening time of the connection that the request arrived on.
func (rc *Context) Connection() producerstate.Connection {
	if rc.Conn == nil {
		return producerstate.Connection{}
	}
	return producerstate.NewConnection(rc.Conn.Number, rc.Conn.OpenedAt)
}

// TransactionError converts a transaction coordinator error to one that the client understands. Clients that predate
// KIP-588 get INVALID_PRODUCER_EPOCH instead of PRODUCER_FENCED.
func (rc *Context) TransactionError(err error) error {
	isOldInit := kmsg.Key(rc.Key) == kmsg.InitProducerID && rc.Version < 4
	old := rc.Version < 2 || isOldInit
	if old && errors.Is(err, kerr.ProducerFenced) {
		return kerr.InvalidProducerEpoch
	}
	return err
}
