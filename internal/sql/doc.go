// Package sql has no code. Its subpackages are streaming SQL (ADR 20), which runs on the streams runtime.
// internal/service/sql hosts it in a node or alone, and process moves the engine into a child process.
//
//   - syntax parses statements, expr and function compile expressions over types, and format decodes records.
//   - planner turns a continuous query into a topology. runner runs the persistent queries, and push the others.
//     batch executes queries that end. sandbox runs statements in virtual time for sqltest.
//   - engine stores the definitions, checks permissions and executes statements. Its core is definitions.
//   - restapi and pgwire serve the protocols of ksqlDB and PostgreSQL. They know the engine only through api.
//   - A query over the PostgreSQL protocol is compiled in the PostgreSQL dialect (expr.Scope.PostgreSQL), which
//     replaces the operators, casts and functions that differ. pgtext implements PostgreSQL's text format, and
//     pgcatalog implements its system catalogs.
package sql
