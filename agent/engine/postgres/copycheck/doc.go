// Package copycheck finds out whether a standby's copy of the data is usable. A copy passes if every database that
// allows connections accepts a new session, its system catalogs can be read, its relations have their files, and
// the server may read and write those. The cost grows with the number of relations, not with their size.
//
// Damage is reported only if it is seen twice. A lock, a recovery conflict, a refused login and a database that is
// being dropped are never damage. Of a table or index, the check reads only the length and the first page's header;
// pg_amcheck reads the rest.
package copycheck
