// Package docgen keeps the generated pages in docs/ in sync with the code that they describe.
//
// A test next to the code builds the text of a page and passes it to Page. Page fails the test if the checked-in page
// differs, or rewrites the page if the -update flag is set. `make generate` updates all pages.
//
// Only tests import this package.
package docgen
