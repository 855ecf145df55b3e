package console

import (
	"context"
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// listResult converts the results of an admin.Client method that returns a list to the results of a handler. If the
// list is empty and err is not nil, it returns only the error, because nothing succeeded.
func listResult[T any](items []T, err error) (any, error) {
	if err != nil && len(items) == 0 {
		return nil, err
	}
	return items, err
}

// objectResult adapts the return values of an admin method to those of a handler.
func objectResult[T any](object *T, err error) (any, error) {
	if object == nil {
		return nil, err
	}
	return object, err
}

// planResult converts an admin.Plan and the error from applying it into the result of a handler. Handlers apply a plan
// immediately, because the web page has already asked the user for confirmation.
func planResult[T any](plan *admin.Plan[T], err error) (any, error) {
	if err != nil && !errors.Is(err, admin.ErrPartial) {
		return nil, err
	}
	return listResult(plan.Items, err)
}

func listLogDirs(ctx context.Context, c *call) (any, error) {
	var brokers []int32
	for _, text := range c.list("broker") {
		brokers = append(brokers, int32(c.parseInt("broker", text, 32)))
	}
	if c.err != nil {
		return nil, c.err
	}
	return listResult(c.admin.ListLogDirs(ctx, brokers))
}

func storeStatus(ctx context.Context, c *call) (any, error) {
	status, err := c.admin.StoreStatus(ctx, nil)
	switch {
	case errors.Is(err, admin.ErrPartial):
		return status, err
	case err != nil && !errors.Is(err, rpc.ErrUnsupported):
		return nil, err
	}
	return status, nil // For Apache Kafka, the page says that no store is known.
}

func storeCost(ctx context.Context, c *call) (any, error) {
	prices, err := admin.ParsePrices(c.list("price"))
	if err != nil {
		return nil, err
	}
	estimate, err := c.admin.EstimateCost(ctx, c.args, prices)
	if err != nil && !errors.Is(err, admin.ErrPartial) {
		return nil, err
	}
	return estimate, err
}

func listRestorePoints(ctx context.Context, c *call) (any, error) {
	return restorePointsResult(c.admin.BackupStatus(ctx))
}

// restorePointsResult returns an error if the store could not be listed, because the points may then be missing.
func restorePointsResult(status storetag.BackupStatus, err error) (any, error) {
	if err == nil && status.StoreError != "" {
		return nil, errors.New(status.StoreError)
	}
	return listResult(status.Points, err)
}

func listTables(ctx context.Context, c *call) (any, error) {
	tables, err := c.admin.ListTables(ctx)
	if errors.Is(err, rpc.ErrUnsupported) && len(tables) == 0 {
		return []admin.Table{}, nil
	}
	return listResult(tables, err)
}

func describeTable(ctx context.Context, c *call) (any, error) {
	table, err := c.admin.DescribeTable(ctx, c.args[0])
	switch {
	case err == nil, errors.Is(err, admin.ErrPartial):
		return table, err
	case errors.Is(err, admin.ErrNoTable), errors.Is(err, rpc.ErrUnsupported):
		return struct{}{}, nil // The page then explains how to enable a table.
	}
	return nil, err
}

func describeTopics(ctx context.Context, c *call) (any, error) {
	return listResult(c.admin.DescribeTopics(ctx, c.selection()))
}

func createTopics(ctx context.Context, c *call) (any, error) {
	configs, err := admin.ParseConfigs(c.query["config"])
	if err != nil {
		return nil, err
	}
	req := admin.CreateTopicsRequest{
		Names:             c.args,
		Partitions:        int32(c.int("partitions", 32, admin.ClusterDefault)),
		ReplicationFactor: int16(c.int("replicas", 16, admin.ClusterDefault)),
		Configs:           configs,
	}
	if c.err != nil {
		return nil, c.err
	}
	return listResult(c.admin.CreateTopics(ctx, req))
}

func addPartitions(ctx context.Context, c *call) (any, error) {
	req := admin.AddPartitionsRequest{Selection: c.selection(), Total: int(c.int("to", 32, 0))}
	if c.err != nil {
		return nil, c.err
	}
	return listResult(c.admin.AddPartitions(ctx, req))
}

func deleteAllRecords(ctx context.Context, c *call) (any, error) {
	if !c.bool("all") {
		return nil, invalidf("the console deletes only all records of a topic: want --all")
	}
	plan, err := c.admin.PlanDeleteRecords(ctx, admin.DeleteRecordsRequest{
		Selection: c.selection(), BeforeOffset: admin.EndOffset,
	})
	if err != nil {
		return nil, err
	}
	return planResult(plan, c.admin.DeleteRecords(ctx, plan))
}

func deleteTopics(ctx context.Context, c *call) (any, error) {
	plan, err := c.admin.PlanDeleteTopics(ctx, admin.DeleteTopicsRequest{Selection: c.selection()})
	if err != nil {
		return nil, err
	}
	return planResult(plan, c.admin.DeleteTopics(ctx, plan))
}

// describeConfigs ignores the parameter doc, because the JSON result always has the documentation.
func describeConfigs(ctx context.Context, c *call) (any, error) {
	resource, err := admin.ParseConfigResource(c.args[0], c.args[1])
	if err != nil {
		return nil, err
	}
	req := admin.DescribeConfigsRequest{Resource: resource, Keys: c.args[2:], All: c.bool("all")}
	if c.err != nil {
		return nil, c.err
	}
	return objectResult(c.admin.DescribeConfigs(ctx, req))
}

func setConfigs(ctx context.Context, c *call) (any, error) {
	changes, err := admin.ParseConfigChanges(c.args[2:])
	if err != nil {
		return nil, err
	}
	return alterConfigs(ctx, c, changes)
}

func unsetConfigs(ctx context.Context, c *call) (any, error) {
	var changes []admin.ConfigChange
	for _, key := range c.args[2:] {
		changes = append(changes, admin.ConfigChange{Key: key, Op: kmsg.IncrementalAlterConfigOpDelete})
	}
	return alterConfigs(ctx, c, changes)
}

func alterConfigs(ctx context.Context, c *call, changes []admin.ConfigChange) (any, error) {
	resource, err := admin.ParseConfigResource(c.args[0], c.args[1])
	if err != nil {
		return nil, err
	}
	isConfirmed := c.bool("yes")
	if c.err != nil {
		return nil, c.err
	}
	if resource.Type == kmsg.ConfigResourceTypeTopic && admin.ChangesRetention(changes) && !isConfirmed {
		if reasons := c.admin.ExpiringRecords(ctx, resource.Name, changes); len(reasons) > 0 {
			return nil, invalidf("nothing was changed, because %s; confirm that records may expire",
				strings.Join(reasons, "; "))
		}
	}
	return listResult(c.admin.AlterConfigs(ctx, admin.AlterConfigsRequest{Resource: resource, Changes: changes}))
}
