//go:build e2e

package platform

import "time"

// throttleUsers limits the users of the pipeline to less than they need, and then lifts the limits.
func throttleUsers(p *platform) {
	users := []string{operatorUser, analystUser, applicationID, mirrorUser}
	for _, user := range users {
		rate := pick(p, 2000, 4000)
		p.cluster.command("quotas set --user %s producer_byte_rate=%d consumer_byte_rate=%d", user, rate, rate)
	}
	p.hold(3*time.Second, 6*time.Second)
	for _, user := range users {
		p.cluster.command("quotas delete --user %s", user)
	}
}
