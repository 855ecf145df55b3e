// Package clients holds the programs of docs/getting-started/clients.md, with one directory per language. Its test
// checks that the page shows them unchanged. To run the programs, use "make client-examples".
package clients
