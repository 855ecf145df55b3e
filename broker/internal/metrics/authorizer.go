package metrics

import (
	"moldau.dev/moldau/broker/internal/security/audit"
	"moldau.dev/moldau/broker/internal/security/authorizer"
)

func writeAuthorizer(e *exposition, a *authorizer.Authorizer, trail *audit.Trail) {
	acls, allowed, denied := a.Stats()
	e.writeSingle(aclCount, float64(acls))
	e.begin(authorizations)
	e.sample(float64(allowed), "allowed")
	e.sample(float64(denied), "denied")
	if trail == nil {
		return
	}
	e.begin(auditLines)
	for _, o := range trail.Outlets() {
		e.sample(float64(o.Written.Load()), o.Name, "written")
		e.sample(float64(o.Lost.Load()), o.Name, "lost")
	}
}
