package engine

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

const (
	defaultAssertTimeout = time.Second
	maxAssertTimeout     = 10 * time.Minute
)

// assert repeats check until it returns true, or until the timeout. check also returns a sentence about its findings.
func (c *call) assert(timeout *time.Duration, check func() (bool, string, error)) (*api.Result, error) {
	limit := *cmp.Or(timeout, new(defaultAssertTimeout))
	if limit > maxAssertTimeout {
		return nil, types.ErrLimit.Errorf("the TIMEOUT must be at most %s", human.Duration(maxAssertTimeout))
	}
	result, deadline := &api.Result{}, time.Now().Add(limit)
	return result, poll(c.ctx, func() (holds bool, err error) {
		if holds, result.Message, err = check(); err == nil && !holds && !time.Now().Before(deadline) {
			err = types.ErrInvalid.Errorf("%s", result.Message)
		}
		return holds, err
	})
}

func (c *call) assertTopic(s *syntax.AssertTopic) (*api.Result, error) {
	name := s.Topic.Name
	for _, p := range s.With {
		if !slices.Contains([]string{"PARTITIONS", "REPLICAS"}, strings.ToUpper(p.Name)) {
			return nil, syntax.Errorf(p, "ASSERT TOPIC can check only PARTITIONS and REPLICAS")
		}
	}
	return c.assert(s.Timeout, func() (bool, string, error) {
		if err := c.require(c.ctx, kmsg.ACLOperationDescribe, name); err != nil {
			return false, "", err
		}
		info, exists, err := c.engine.cluster.describeTopic(c.ctx, name)
		if err != nil || !exists {
			return s.NotExists, fmt.Sprintf("Topic %s does not exist", name), err
		}
		actual := map[string]int{"PARTITIONS": int(info.partitions), "REPLICAS": int(info.replicas)}
		for _, p := range s.With {
			if n := actual[strings.ToUpper(p.Name)]; strconv.Itoa(n) != p.Value.Value {
				return false, fmt.Sprintf("Topic %s has %s=%d instead of %v", name, p.Name, n, p.Value.Value), nil
			}
		}
		return !s.NotExists, fmt.Sprintf("Topic %s exists", name), nil
	})
}

func (c *call) assertSchema(s *syntax.AssertSchema) (*api.Result, error) {
	registry := registryclient.Client{Transport: c.config.Host.Registry(c.user.Principal)}
	if s.ID != nil && *s.ID > math.MaxInt32 {
		return nil, syntax.Errorf(s, "%d is not a schema ID", *s.ID)
	}
	name := "Schema"
	if s.ID != nil {
		name += fmt.Sprintf(" %d", *s.ID)
	}
	if s.Subject != "" {
		name += " of subject " + s.Subject
	}
	return c.assert(s.Timeout, func() (bool, string, error) {
		exists, err := schemaExists(c.ctx, registry, s)
		if registryclient.StatusOf(err) == http.StatusNotFound || err == nil && !exists {
			return s.NotExists, name + " does not exist", nil
		}
		return !s.NotExists, name + " exists", classifyHTTP(err)
	})
}

func schemaExists(ctx context.Context, registry registryclient.Client, s *syntax.AssertSchema) (bool, error) {
	switch {
	case s.ID == nil:
		_, err := registry.Version(ctx, s.Subject, -1)
		return err == nil, err
	case s.Subject == "":
		_, err := registry.SchemaByID(ctx, strconv.FormatInt(*s.ID, 10), "")
		return err == nil, err
	}
	version, err := registry.VersionWithID(ctx, s.Subject, int32(*s.ID))
	return version != registryclient.Version{}, err
}
