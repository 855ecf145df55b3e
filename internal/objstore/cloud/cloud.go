// Package cloud opens the stores that need a cloud SDK. Only the command line and tests import it.
package cloud

import (
	"fmt"

	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/azure"
	"moldau.dev/moldau/internal/objstore/s3"
)

var openers = map[objstore.Scheme]objstore.Opener{objstore.S3: s3.Open, objstore.Azure: azure.Open}

// Open is the objstore.Opener for S3 and Azure Blob Storage.
func Open(l objstore.Location) (objstore.Store, error) {
	open := openers[l.Scheme]
	if open == nil {
		return nil, fmt.Errorf("%v is not in a cloud", l)
	}
	s, err := open(l)
	if err != nil {
		return nil, fmt.Errorf("open the store %v: %w", l, err)
	}
	return s, nil
}
