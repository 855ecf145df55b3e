package registry

import (
	"crypto/sha256"
	"fmt"
	"sync"

	"moldau.dev/moldau/internal/schema"
)

// parseCache spares parsing the earlier versions for each new one. Its zero value is ready.
type parseCache struct {
	mu      sync.Mutex // Guards the fields below; not held while parsing.
	schemas map[[sha256.Size]byte]*schema.Schema
	size    int
}

// maxParsed bounds the bytes of the sources, which take some thirty times as much when parsed. A full
// cache begins anew.
const maxParsed = 1 << 20

// parser is schema.Parse or a wrapper of it.
type parser func(schema.Source) (*schema.Schema, error)

// parse returns the cached schema of a source, and calls miss if there is none.
func (c *parseCache) parse(source schema.Source, miss parser) (*schema.Schema, error) {
	hash, size := sha256.New(), 100
	for _, i := range append([]schema.Import{{Name: fmt.Sprint(source.Lax, source.Type), Text: source.Text}}, source.Imports...) {
		n, _ := fmt.Fprintf(hash, "%q%d:%s", i.Name, len(i.Text), i.Text) // A hash takes all.
		if size += n; size > maxParsed {
			return miss(source)
		}
	}
	key := [sha256.Size]byte(hash.Sum(nil))
	c.mu.Lock()
	s := c.schemas[key]
	c.mu.Unlock()
	if s != nil {
		return s, nil
	}
	s, err := miss(source)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.size += size; c.size > maxParsed || c.schemas == nil {
		c.schemas, c.size = map[[sha256.Size]byte]*schema.Schema{}, size
	}
	c.schemas[key] = s
	return s, nil
}
