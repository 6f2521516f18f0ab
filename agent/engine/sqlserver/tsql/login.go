package tsql

import "fmt"

// Permission is a server permission, as sys.fn_my_permissions names it.
type Permission string

// The server permissions that the agent's login may need.
const (
	ViewServerState           Permission = "VIEW SERVER STATE"
	ViewAnyDefinition         Permission = "VIEW ANY DEFINITION"
	AlterAnyDatabase          Permission = "ALTER ANY DATABASE"
	AlterAnyAvailabilityGroup Permission = "ALTER ANY AVAILABILITY GROUP"
)

// Me returns one row about the session's login: login_name and is_sysadmin (0 or 1).
func Me() Statement {
	return Statement{Text: "SELECT SUSER_SNAME() AS login_name, IS_SRVROLEMEMBER(N'sysadmin') AS is_sysadmin"}
}

// MyPermissions returns the permission_name of each server permission that the session's login has, implied ones
// included.
func MyPermissions() Statement {
	return Statement{Text: "SELECT permission_name FROM sys.fn_my_permissions(NULL, N'SERVER')"}
}

// Logins returns name, sid (see Bytes), type_desc and is_disabled of the logins and server roles. Without VIEW ANY
// DEFINITION, other users' logins are left out.
func Logins() Statement {
	return Statement{
		Text: "SELECT name, CONVERT(nvarchar(172), sid, 1) AS sid, type_desc, is_disabled FROM sys.server_principals",
	}
}

// CreateLogin creates a SQL login. An agent's login is given the sid that it has on the other instance, because a
// database knows its users by SID. It is also exempt from the password policy: an agent with an outdated password keeps
// trying, and Windows' lockout policy would then lock both agents out.
func CreateLogin(login, password string, sid []byte) Statement {
	s := statement("CREATE LOGIN %s WITH PASSWORD = %s", Name(login), Literal(password))
	if len(sid) > 0 {
		s.Text += fmt.Sprintf(", SID = 0x%X, CHECK_POLICY = OFF", sid)
	}
	return s.withPassword(password)
}

// CreateWindowsLogin creates the login of a Windows account, DOMAIN\name.
func CreateWindowsLogin(login string) Statement {
	return statement("CREATE LOGIN %s FROM WINDOWS", Name(login))
}

// SetPassword changes the password of a SQL login. Open sessions continue.
func SetPassword(login, password string) Statement {
	return statement("ALTER LOGIN %s WITH PASSWORD = %s", Name(login), Literal(password)).withPassword(password)
}

// EnableLogin enables a disabled login.
func EnableLogin(login string) Statement { return statement("ALTER LOGIN %s ENABLE", Name(login)) }

// DropLogin removes a login if it exists. SQL Server refuses while the login has a session.
func DropLogin(login string) Statement {
	return statement("IF SUSER_ID(%s) IS NOT NULL DROP LOGIN %s", Literal(login), Name(login))
}

// GrantServer grants a server permission.
func GrantServer(permission Permission, login string) Statement {
	return statement("GRANT %s TO %s", permission, Name(login))
}

// AddSysadmin makes a login a member of sysadmin.
func AddSysadmin(login string) Statement {
	return statement("ALTER SERVER ROLE [sysadmin] ADD MEMBER %s", Name(login))
}

// CreateUser creates a login's user in master, with the login's name, unless it exists.
func CreateUser(login string) Statement {
	return statement("IF USER_ID(%s) IS NULL CREATE USER %s FOR LOGIN %[2]s", Literal(login), Name(login))
}

// DropUser removes a user from master if it exists. Drop the user's certificates first.
func DropUser(user string) Statement { return statement("DROP USER IF EXISTS %s", Name(user)) }

// KillSessions ends the other sessions of a login, so that it can be dropped. KILL takes no variable.
func KillSessions(login string) Statement {
	return statement(`DECLARE @kill nvarchar(max) = N'';
SELECT @kill += N'KILL ' + CAST(session_id AS nvarchar(11)) + N';'
  FROM sys.dm_exec_sessions WHERE login_name = %s AND session_id <> @@SPID;
EXEC (@kill)`, Literal(login))
}
