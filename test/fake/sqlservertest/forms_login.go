package sqlservertest

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

// loginForms are the statements on logins, users and their permissions.
var loginForms = []form{
	catalogForm("CREATE LOGIN <name> WITH PASSWORD = <password>", func(c *model.MasterState, words []string) error {
		return createLogin(c, model.Login{Name: words[0], Password: words[1], SID: randomBinary()})
	}),
	catalogForm("CREATE LOGIN <name> WITH PASSWORD = <password>, SID = <word>, CHECK_POLICY = OFF",
		func(c *model.MasterState, words []string) error {
			return createLogin(c, model.Login{Name: words[0], Password: words[1], SID: words[2]})
		}),
	catalogForm("CREATE LOGIN <name> FROM WINDOWS", func(c *model.MasterState, words []string) error {
		return createLogin(c, model.Login{Name: words[0], Windows: true, SID: randomBinary()})
	}),
	altersLogin("ALTER LOGIN <name> WITH PASSWORD = <password>", func(l *model.Login, w []string) { l.Password = w[1] }),
	altersLogin("ALTER LOGIN <name> ENABLE", func(l *model.Login, _ []string) { l.Disabled = false }),
	altersLogin("ALTER LOGIN <name> DISABLE", func(l *model.Login, _ []string) { l.Disabled = true }),
	altersLogin("ALTER SERVER ROLE [sysadmin] ADD MEMBER <name>", func(l *model.Login, _ []string) { l.Sysadmin = true }),
	altersLogin("ALTER SERVER ROLE [sysadmin] DROP MEMBER <name>",
		func(l *model.Login, _ []string) { l.Sysadmin = false }),
	commandForm("DROP LOGIN <name>", dropLogin),
	commandForm("DECLARE @kill nvarchar(max) = N''; SELECT @kill += N'KILL ' + CAST(session_id AS nvarchar(11)) + N';' "+
		"FROM sys.dm_exec_sessions WHERE login_name = <value> AND session_id <> @@SPID; EXEC (@kill)",
		func(_ context.Context, s *session, words []string) error {
			named := model.Named(words[0])
			s.model().Catalog().Kill(func(e *model.MasterSession) bool { return e != s.entry && named(e.Login) })
			return nil
		}),

	commandForm("CREATE USER <name> FOR LOGIN <name>", createUser),
	catalogForm("DROP USER IF EXISTS <name>", dropUser),

	commandForm("GRANT <rest> ON <table> TO <name>", grantOnTable),
	catalogForm("GRANT <rest> TO <name>", func(c *model.MasterState, words []string) error {
		return grantPermission(c, words, true)
	}),
	catalogForm("REVOKE <rest> FROM <name>", func(c *model.MasterState, words []string) error {
		return grantPermission(c, words, false)
	}),
}

// catalogForm creates a form that changes the catalog in master.
func catalogForm(sql string, change func(*model.MasterState, []string) error) form {
	return commandForm(sql, func(_ context.Context, s *session, words []string) error {
		return s.model().Catalog().Update(func(c *model.MasterState) error { return change(c, words) })
	})
}

// altersLogin creates a form that changes the login which its first word names.
func altersLogin(sql string, change func(*model.Login, []string)) form {
	return catalogForm(sql, func(c *model.MasterState, words []string) error {
		l := c.Login(words[0])
		if l == nil {
			return errNotFound("login", words[0])
		}
		change(l, words)
		return nil
	})
}

func errNotFound(kind, name string) error {
	return sqlError(15151, 16, "Cannot find the %s '%s', because it does not exist or you do not have permission.",
		kind, name)
}

func randomBinary() string { return fmt.Sprintf("0x%X", rand.Text()[:16]) }

func createLogin(c *model.MasterState, l model.Login) error {
	const sidLength = len("0x") + 2*16
	switch {
	case c.Login(l.Name) != nil:
		return sqlError(15025, 16, "The server principal '%s' already exists.", l.Name)
	case len(l.SID) != sidLength:
		return sqlError(15419, 16, "Supplied parameter sid should be binary(16).")
	case slices.ContainsFunc(c.Logins, func(other model.Login) bool { return strings.EqualFold(other.SID, l.SID) }):
		return sqlError(15433, 16, "Supplied parameter sid is in use.")
	}
	c.Logins = append(c.Logins, l)
	return nil
}

func dropLogin(_ context.Context, s *session, words []string) error {
	store, named := s.model().Catalog(), model.Named(words[0])
	if len(store.Sessions(func(e *model.MasterSession) bool { return named(e.Login) })) > 0 {
		return sqlError(15434, 16, "Could not drop login '%s' as the user is currently logged in.", words[0])
	}
	return store.Update(func(c *model.MasterState) error {
		if c.Login(words[0]) == nil {
			return errNotFound("login", words[0])
		}
		c.Logins = slices.DeleteFunc(c.Logins, func(l model.Login) bool { return named(l.Name) })
		if c.Endpoint != nil {
			c.Endpoint.Grantees = slices.DeleteFunc(c.Endpoint.Grantees, named)
		}
		return nil
	})
}

func createUser(ctx context.Context, s *session, words []string) error {
	user, login := words[0], s.masterState().Login(words[1])
	if login == nil {
		return sqlError(15007, 16, "'%s' is not a valid login or you do not have permission.", words[1])
	}
	if found, err := s.objectExists("USER_ID", user); found || err != nil {
		return sqlError(15023, 16, "User, group, or role '%s' already exists in the current database.", user)
	}
	if systemDatabase(s.database) {
		return s.model().Catalog().Update(func(c *model.MasterState) error {
			c.Users = append(c.Users, user)
			return nil
		})
	}
	if err := s.model().SetProperty(ctx, s.database, sidProperty(login.SID), user); err != nil {
		return err
	}
	return s.model().SetProperty(ctx, s.database, userProperty(user), login.SID)
}

func dropUser(c *model.MasterState, words []string) error {
	named := model.Named(words[0])
	if slices.ContainsFunc(c.Certificates, func(cert model.Certificate) bool { return named(cert.Owner) }) {
		return sqlError(15138, 16, "The database principal owns a certificate and cannot be dropped.")
	}
	c.Users = slices.DeleteFunc(c.Users, named)
	return nil
}

// grantPermission takes a server permission and a login.
func grantPermission(c *model.MasterState, words []string, granted bool) error {
	permission, l := normalizeSpace(words[0]), c.Login(words[1])
	switch {
	case !slices.Contains(model.Permissions(), permission):
		return sqlError(errorSyntax, 15, "Incorrect syntax. The fake has no permission %s.", permission)
	case l == nil:
		return errNotFound("login", words[1])
	}
	l.Permissions = withMember(l.Permissions, permission, granted)
	return nil
}

// withMember returns the set with or without a name.
func withMember(set []string, name string, member bool) []string {
	set = slices.DeleteFunc(set, model.Named(name))
	if member {
		return append(set, name)
	}
	return set
}

// grantOnTable takes a list of permissions, a table and a user.
func grantOnTable(ctx context.Context, s *session, words []string) error {
	database, table := s.resolveTable(words[1])
	if _, err := s.model().Select(database, table); err != nil {
		return errNotFound("object", table)
	}
	if s.model().Property(database, userProperty(words[2])) == "" {
		return errNotFound("user", words[2])
	}
	for _, permission := range splitOutsideQuotes(words[0], ',') {
		key := grantProperty(words[2], normalizeSpace(permission), table)
		if err := s.model().SetProperty(ctx, database, key, "GRANT"); err != nil {
			return err
		}
	}
	return nil
}
