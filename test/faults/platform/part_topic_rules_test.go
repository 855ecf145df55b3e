//go:build e2e

package platform

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// addTopicRule sets a rule that the topics of all parts must satisfy. At the end, the cluster must still enforce it.
func addTopicRule(p *platform) {
	p.await("the topic rule", func(ctx context.Context) error {
		_, err := p.cluster.tryCommand(ctx, "apply --yes -f -",
			"settings: {cluster: {moldau.topic.rule.durable: replicas >= 3 and min.insync.replicas >= 2}}")
		return err
	})
	p.addStatus("topic rule", func(ctx context.Context) error {
		_, err := p.cluster.tryCommand(ctx, "topics create fragile --replicas 1 --dry-run", "")
		if !strings.Contains(fmt.Sprint(err), "violates the topic rule 'durable'") {
			return errors.Join(errors.New("it does not reject a topic with one replica"), err)
		}
		return nil
	})
}
