// Package fair divides limited resources among the clients of a server.
//
// A Pool has no fixed quota per client. One client may use the whole pool while no other client needs it. No capacity
// is therefore wasted if many users share one proxy, or if the cluster has no authentication.
//
// A full pool approximates max-min fairness in two ways:
//   - The client with the lowest usage is served first.
//   - That client may revoke a Lease of the client with the highest usage.
//
// Capacity is divided hierarchically: first among principals, then among each principal's networks (an IPv4 address or
// an IPv6 /64), and then among each network's addresses. A principal therefore gains nothing by using more addresses.
// All unauthenticated clients count as one principal.
//
// The Client is stored in the request's context, so code that uses a pool does not depend on HTTP or authentication.
package fair
