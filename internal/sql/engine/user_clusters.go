package engine

import (
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/usertag"
)

const (
	// idleClusterTime is how long the connections of a user stay open after the last statement.
	idleClusterTime = 30 * time.Second
	// maxIdleClusters is the number of users above which connections are closed as soon as they are unused.
	maxIdleClusters = 64
)

// tag returns the user as the brokers are to see it. It is zero if the work counts as the engine's own. A tag has a
// limited length, so the address is left out for a long principal.
func (a access) tag() usertag.User {
	tag := usertag.User{Principal: a.user.Principal, Addr: a.user.Addr}
	switch {
	case tag.Principal == a.config.Host.OwnPrincipal():
		return usertag.User{}
	case !tag.Fits():
		return usertag.User{Principal: tag.Principal}
	}
	return tag
}

// workFor returns the option with which the brokers charge and audit the requests of a client as those of a user.
func workFor(user usertag.User) kgo.Opt { return client.WorkFor(clientID, user) }

// backgroundWorkFor is like workFor, for persistent queries and push queries. In a node, they yield to its producers.
func (c *Config) backgroundWorkFor(user usertag.User) kgo.Opt {
	if c.Pace == nil {
		return workFor(user)
	}
	return client.WorkFor(clientID+extension.BackgroundSuffix, user)
}

// userClusters holds the connections with which statements read and write records, by user. A throttled user therefore
// delays no other. It is safe for concurrent use.
type userClusters struct {
	config Config

	mu sync.Mutex
	// all is nil after close.
	all map[usertag.User]*userCluster
}

// userCluster is a cluster that the statements of one user share. The mutex of userClusters guards its own fields.
type userCluster struct {
	cluster    *cluster
	statements int
	idle       *time.Timer
}

// acquire returns the cluster of a user. The caller must call release when it no longer needs the cluster.
func (p *userClusters) acquire(user usertag.User) (_ *cluster, release func(), _ error) {
	// Opening a cluster asks the Host, which can be slow, so it happens without the lock.
	u, err := p.share(user, nil)
	if u == nil && err == nil {
		opened, openErr := newCluster(p.config, kgo.ClientID(clientID), workFor(user))
		if openErr != nil {
			return nil, nil, openErr
		}
		if u, err = p.share(user, opened); err != nil || u.cluster != opened {
			opened.client.Close()
		}
	}
	if err != nil {
		return nil, nil, err
	}
	return u.cluster, func() { p.release(user, u) }, nil
}

// share counts a statement for the user's cluster. If the user has none, it stores opened, which may be nil.
func (p *userClusters) share(user usertag.User, opened *cluster) (*userCluster, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.all == nil {
		return nil, errStopping()
	}
	u := p.all[user]
	if u == nil && opened != nil {
		u = &userCluster{cluster: opened}
		u.idle = time.AfterFunc(idleClusterTime, func() { p.closeIfIdle(user, u) })
		p.all[user] = u
	}
	if u != nil {
		u.statements++
	}
	return u, nil
}

func (p *userClusters) release(user usertag.User, u *userCluster) {
	p.mu.Lock()
	defer p.mu.Unlock()
	u.statements--
	switch {
	case p.all[user] != u:
	case len(p.all) > maxIdleClusters:
		u.idle.Reset(0)
	default:
		u.idle.Reset(idleClusterTime)
	}
}

func (p *userClusters) closeIfIdle(user usertag.User, u *userCluster) {
	p.mu.Lock()
	isIdle := p.all[user] == u && u.statements == 0
	if isIdle {
		delete(p.all, user)
	}
	p.mu.Unlock()
	if isIdle {
		u.cluster.client.Close()
	}
}

func (p *userClusters) close() {
	p.mu.Lock()
	all := p.all
	p.all = nil
	p.mu.Unlock()
	for _, u := range all {
		u.idle.Stop()
		u.cluster.client.Close()
	}
}

// userCluster returns the cluster through which the statement reads and writes records.
func (c *call) userCluster() (_ *cluster, err error) {
	if c.ownCluster == nil {
		c.ownCluster, c.releaseCluster, err = c.engine.userClusters.acquire(c.tag())
	}
	return c.ownCluster, err
}

// produce writes records to one topic for the user, and waits for their acknowledgements.
func (c *call) produce(topic string, records []*kgo.Record) error {
	own, err := c.userCluster()
	if err != nil {
		return err
	}
	return own.produce(c.ctx, topic, records)
}
