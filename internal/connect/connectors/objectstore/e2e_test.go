//go:build e2e

package objectstore

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/test/harness/dataserver"
	"moldau.dev/moldau/test/harness/storeserver"
)

func TestMinIO(t *testing.T) {
	server := storeserver.StartMinIO(t)
	proxy := dataserver.StartProxy(t, strings.TrimPrefix(server.Endpoint, "http://"))
	plugin := Plugins()[confluent]
	configure := func(dir string, settings map[string]string) map[string]string {
		config := map[string]string{
			"s3.bucket.name": storeserver.Bucket, "store.url": "http://" + proxy.Addr, "s3.region": "us-east-1",
			accessKeySetting: storeserver.User, secretKeySetting: storeserver.Secret, "topics.dir": dir,
			"format.class": jsonClass, "flush.size": "40", "rotate.schedule.interval.ms": "300",
			"s3.acl.canned": "bucket-owner-full-control",
		}
		maps.Copy(config, settings)
		return config
	}
	server.Setenv(t)
	store := func(t *testing.T, dir string) objstore.Store {
		return must.Get(storeOpener(nil)(must.Get(objstore.ParseURL(server.URL(dir)))(t)))(t)
	}
	objects := func(t *testing.T, dir string) map[string]string {
		s, contents := store(t, dir), map[string]string{}
		for object, err := range s.List(t.Context(), "t/") {
			key := must.Get(object, err)(t).Key
			contents[key] = string(must.Get(objstore.ReadAll(t.Context(), s, object.Key, 1<<30))(t))
		}
		return contents
	}

	t.Run("crashes", func(t *testing.T) {
		records := numbered(600, 4)
		config := configure(
			"crashes",
			map[string]string{"partitioner.class": fieldPartitioner, "partition.field.name": "g"},
		)
		connecttest.StartSink(t, plugin, config).WriteWithCrashes(records...)
		checkEachOnce(t, objects(t, "crashes"), records)
	})

	t.Run("slow network with cuts", func(t *testing.T) {
		proxy.SetDelay(2 * time.Millisecond)
		defer proxy.SetDelay(0)
		run, records := connecttest.StartSink(t, plugin, configure("cuts", nil)), numbered(400, 1)
		run.Append(records...)
		for must.Get(run.Deliver(100))(t) > 0 {
			proxy.Cut()
			proxy.LoseNextResponse()
		}
		run.Write()
		checkEachOnce(t, objects(t, "cuts"), records)
	})

	t.Run("large object replaces an old one", func(t *testing.T) {
		const key = "t/partition=0/t+0+0000000000.json"
		if err := store(t, "large").Replace(t.Context(), key, []byte("0\n")); err != nil {
			t.Fatal(err)
		}
		var records []connect.Record
		for n := range 40 {
			records = append(records, connect.Record{Topic: "t", Value: connect.Data{
				Value: map[string]any{"text": fmt.Sprint(n, strings.Repeat("x", 1<<20))},
			}})
		}
		connecttest.StartSink(t, plugin, configure("large", nil)).Write(records...)
		checkEachOnce(t, objects(t, "large"), records)
	})

	t.Run("check", func(t *testing.T) {
		for setting, want := range map[string]string{
			"topics.dir": "<nil>", "s3.bucket.name": "NoSuchBucket", secretKeySetting: "SignatureDoesNotMatch",
		} {
			config := connecttest.Config(t, plugin, configure("check", map[string]string{setting: "wrong"}))
			if err := must.Get(plugin.NewSink(config))(t).(connect.Checker).Check(
				t.Context(),
			); !strings.Contains(
				fmt.Sprint(err),
				want,
			) {
				t.Errorf("with a wrong %s, the error is %v, want %s", setting, err, want)
			}
		}
	})
}
