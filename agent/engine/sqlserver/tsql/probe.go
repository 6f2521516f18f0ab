package tsql

// probeTable has the one row that the agent's write probe updates.
const probeTable = "[witness_agent].[probe]"

// CreateProbe creates what is missing of the probe table and lets login update it. Run it on the principal or primary.
// Leave login empty for a member of sysadmin, which needs no user and may own the database.
func CreateProbe(database, login string) []Statement {
	batches := []string{
		// CREATE SCHEMA must be the only statement of its batch.
		"IF SCHEMA_ID(N'witness_agent') IS NULL EXEC (N'CREATE SCHEMA [witness_agent]')",
		"IF OBJECT_ID(N'" + probeTable + "') IS NULL " +
			"CREATE TABLE " + probeTable + " ([id] tinyint NOT NULL PRIMARY KEY, [beat] bigint NOT NULL)",
		"IF NOT EXISTS (SELECT * FROM " + probeTable + ") INSERT INTO " + probeTable + " ([id], [beat]) VALUES (1, 0)",
	}
	if login != "" {
		// The UPDATE reads the value that it increments, so it needs SELECT too.
		batches = append(batches, CreateUser(login).Text, "GRANT SELECT, UPDATE ON "+probeTable+" TO "+Name(login))
	}
	statements := make([]Statement, len(batches))
	for i, batch := range batches {
		statements[i] = inDatabase(database, batch)
	}
	return statements
}

// ProbeRows returns n, the number of rows in the probe table. It fails with error 208 if the table is missing, 916 if
// the login has no user in the database, and 229 if the user may not read the table.
func ProbeRows(database string) Statement {
	return statement("SELECT COUNT(*) AS n FROM %s.%s", Name(database), probeTable)
}

// ProbePermission fails as the write probe would for lack of a permission, but changes no row.
func ProbePermission(database string) Statement {
	return statement("UPDATE %s.%s SET [beat] = [beat] + 1 WHERE 1 = 0", Name(database), probeTable)
}
