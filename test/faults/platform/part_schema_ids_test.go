//go:build e2e

package platform

import (
	"context"
	"errors"
	"fmt"
	"net/http"
)

// watchSchemaIDs registers a schema that each restore loses, and another one after the restore. They must have
// different IDs, because consumers and copies outside the cluster remember the lost one.
func watchSchemaIDs(p *platform) {
	count, subjects := 0, map[int]string{}
	var reuses []error
	register := func() {
		count++
		subject := fmt.Sprint("probe", count)
		var response struct{ ID int }
		p.cluster.send(http.MethodPost, "/registry/subjects/"+subject+"/versions",
			map[string]string{"schema": fmt.Sprintf(`{"type":"fixed","name":%q,"size":1}`, subject)}, &response)
		if earlier, ok := subjects[response.ID]; ok {
			reuses = append(reuses, fmt.Errorf("%s has received the ID %d of %s", subject, response.ID, earlier))
		}
		subjects[response.ID] = subject
	}
	p.beforeLoss = append(p.beforeLoss, register)
	p.afterRestore = append(p.afterRestore, register)
	p.addStatus("schema IDs", func(context.Context) error { return errors.Join(reuses...) })
}
