package broker

import (
	"context"
	"errors"
	"iter"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/config"
	"moldau.dev/moldau/internal/kafka"
)

// foreignUses gives what the metadata shows Apache Kafka to have been used for, and this node does
// not do. Its records are kept, for the way back.
func foreignUses(image *metadata.Image) (uses []string) {
	for _, use := range []struct {
		there bool
		what  string
	}{
		{some(image.ACLs()), "ACLs are not enforced"},
		{some(image.ScramCredentials()) || some(image.DelegationTokens()), "nobody can log in with SCRAM or a delegation token"},
		{image.Topic(kafka.TransactionStateTopic) != nil, "transactions can neither begin nor end"},
		{image.Topic(kafka.ShareGroupStateTopic) != nil, "share groups are not served"},
	} {
		if use.there {
			uses = append(uses, use.what)
		}
	}
	return uses
}

func some[T any](all iter.Seq[T]) bool {
	for range all {
		return true
	}
	return false
}

// checkACLs refuses to be the one broker at which a cluster's ACLs do not hold, unless that is asked for.
func (n *Node) checkACLs(_ context.Context, static *config.Static) error {
	if !some(n.metadata.Image().ACLs()) || static.Origin("authorizer.class.name") != "" {
		return nil
	}
	return errors.New("the cluster has ACLs, which this broker cannot enforce yet: stay with Apache Kafka, " +
		"or, only if everybody who reaches the listeners may do everything, say so by authorizer.class.name= without a value")
}
