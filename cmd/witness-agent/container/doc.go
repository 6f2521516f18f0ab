// Package container implements "witness-agent container", the first process of a database container.
//
// The first process only supervises (supervisor_linux.go). It reaps every orphan, so it cannot wait for programs of
// its own, and leaves the first start to a child (prepare_linux.go).
//
// A container has one volume, which holds the data and the agent's state, so that both are kept or lost together.
// Everything else, the configuration included, is derived from the arguments at each start.
//
// A new database is initialized only if the witness and the partner have both just confirmed that there is no pair.
// No server is started here on data that an agent has managed, unless the agent has recorded that the removal of its
// pair handed it back (database_linux.go).
package container
