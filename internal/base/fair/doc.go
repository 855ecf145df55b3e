// Package fair divides limited resources among the clients of a server.
//
// A Pool has no fixed quota per client. One client may use all of it while no other client needs it, so a proxy
// with many users behind it, or a cluster without logins, loses no capacity. When the pool is full, it approaches
// max-min fairness in two ways: the client that holds the least is served first, and it may revoke a Lease of the
// client that holds the most.
//
// Shares are nested. A pool is divided among principals, the share of a principal among its networks (an IPv4 address
// or an IPv6 /64), and the share of a network among its addresses. More addresses therefore do not give a principal
// more. All clients that have not logged in count as one principal.
//
// The Client travels in the context of a request, so code that uses a pool needs no knowledge of HTTP or logins.
package fair
