// Package growth finds leaks in long tests. It measures processes and directories, decides whether a Series of such
// measurements grows, and formats series as a table, a chart and CSV.
//
// A measurement that the system does not provide, for example without /proc, is absent from its Series.
package growth
