package console

import (
	"context"
	"slices"

	"moldau.dev/moldau/internal/client/admin"
)

func listTransactions(ctx context.Context, c *call) (any, error) {
	return listResult(c.admin.ListTransactions(ctx, admin.ListTransactionsRequest{Patterns: c.args}))
}

func describeTransaction(ctx context.Context, c *call) (any, error) {
	return objectResult(c.admin.DescribeTransaction(ctx, c.args[0]))
}

func findHangingTransactions(ctx context.Context, c *call) (any, error) {
	return listResult(c.admin.FindHangingTransactions(ctx, c.args))
}

// abortTransaction aborts the transaction of a transactional ID, or the hanging transaction at a given position.
func abortTransaction(ctx context.Context, c *call) (any, error) {
	hanging := admin.AbortHangingRequest{
		Topic:       c.text("topic"),
		Partition:   int32(c.int("partition", 32, -1)),
		StartOffset: c.int("start-offset", 64, -1),
	}
	if c.err != nil {
		return nil, c.err
	}
	switch given := []bool{hanging.Topic != "", hanging.Partition >= 0, hanging.StartOffset >= 0}; {
	case len(c.args) == 1 && !slices.Contains(given, true):
		t, err := c.admin.PlanAbortTransaction(ctx, c.args[0])
		if err != nil {
			return nil, err
		}
		if err := c.admin.AbortTransaction(ctx, t); err != nil {
			return nil, err
		}
		return t, nil
	case len(c.args) == 0 && !slices.Contains(given, false):
		return objectResult(c.admin.AbortHangingTransaction(ctx, hanging))
	default:
		return nil, invalidf("name a transactional id, or else give all of --topic, --partition and --start-offset")
	}
}
