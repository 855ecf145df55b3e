//go:build e2e

package platform

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"moldau.dev/moldau/internal/base/must"
)

// watchAuditLog checks that the audit log names the analyst for the topics that the analyst has used through SQL.
func watchAuditLog(p *platform) {
	p.addStatus("audit log", func(context.Context) error {
		allowed := p.auditedOperations("User:" + analystUser)
		var missing []error
		for _, operation := range []string{"READ " + topicOf("orders"), "CREATE " + salesTopic, "WRITE " + salesTopic} {
			if !allowed[operation] {
				missing = append(missing, fmt.Errorf("it lacks %s by %s", operation, analystUser))
			}
		}
		return errors.Join(missing...)
	})
}

// auditedOperations returns what the production cluster has allowed a principal, in the form "OPERATION RESOURCE".
func (p *platform) auditedOperations(principal string) map[string]bool {
	allowed := map[string]bool{}
	for _, file := range must.Get(filepath.Glob(filepath.Join(p.logs, p.cluster.name+"-*.audit")))(p.t) {
		for line := range strings.Lines(string(must.Get(os.ReadFile(file))(p.t))) {
			var e struct{ Event, Principal, Operation, Resource string }
			// A kill can cut off a line.
			if json.Unmarshal([]byte(line), &e) == nil && e.Event == "allowed" && e.Principal == principal {
				allowed[e.Operation+" "+e.Resource] = true
			}
		}
	}
	return allowed
}
