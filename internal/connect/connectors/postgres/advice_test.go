package postgres

import "testing"

func TestAdviceAsksForReplicaIdentityOnlyWhereItIsMissing(t *testing.T) {
	var items, log tableInfo
	items.Namespace, items.Name, items.HasIdentity = "public", "items", true
	log.Namespace, log.Name = "public", "log"
	const run = `run: ALTER PUBLICATION "p" ADD TABLE "public"."items"`
	for want, tables := range map[string][]tableInfo{
		run: {items},
		"give public.log a replica identity and " + run: {items, log},
	} {
		if got := publishAdvice("p", tables); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
