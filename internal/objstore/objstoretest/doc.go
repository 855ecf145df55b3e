// Package objstoretest checks that an implementation of objstore.Store keeps the contract of that interface.
package objstoretest
