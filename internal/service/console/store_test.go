package console

import "testing"

func TestStorePageShowsTieredTopics(t *testing.T) {
	t.Parallel()
	start(t)("GET store/status", 200, `"url":""`)
	want := start(t, "moldau.store.url="+t.TempDir(), "rlmm.config.remote.log.metadata.topic.num.partitions=1")
	want("POST topics/create?arg=orders", 200)
	want("GET topics/describe?arg=orders", 200, `"localStartOffset":0`)
	want("GET store/status", 200, `"topic":"orders","partitions":1`, `"damaged":[]`)
	want("GET backup/list", 200)
}
