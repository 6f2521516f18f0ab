package tsql

// Endpoints authenticate each other by certificate in this way: each instance creates a master key, a certificate and
// its endpoint. For each peer it then creates a login and a user, imports the public part of the peer's certificate as
// that user's, and grants the login CONNECT. No private key leaves an instance and no file is shared.

// MasterKey returns one row, with a name, if master has a master key.
func MasterKey() Statement {
	return Statement{Text: "SELECT name FROM sys.symmetric_keys WHERE name = N'##MS_DatabaseMasterKey##'"}
}

// CreateMasterKey creates the key that protects the private keys in master. It fails if there is one already.
func CreateMasterKey(password string) Statement {
	return statement("CREATE MASTER KEY ENCRYPTION BY PASSWORD = %s", Literal(password)).withPassword(password)
}

// DropMasterKey removes the master key. It fails while the key protects a certificate.
func DropMasterKey() Statement { return Statement{Text: "DROP MASTER KEY"} }

// CreateCertificate creates a self-signed certificate for this instance's endpoint. The dates are explicit because by
// default it expires after a year, and a peer whose clock is behind would find it not yet valid.
func CreateCertificate(certificate string) Statement {
	return statement("CREATE CERTIFICATE %s WITH SUBJECT = 'Database mirroring endpoint', "+
		"START_DATE = '20200101', EXPIRY_DATE = '20991231'", Name(certificate))
}

// ExportCertificate returns one row with the column encoded: the public part of a certificate (see Bytes), or NULL if
// the certificate does not exist.
func ExportCertificate(certificate string) Statement {
	return statement("SELECT CONVERT(nvarchar(max), CERTENCODED(CERT_ID(%s)), 1) AS encoded", Literal(certificate))
}

// ImportCertificate stores the public part of a peer's certificate. The peer's endpoint logs in as user.
func ImportCertificate(certificate, user string, encoded []byte) Statement {
	return statement("CREATE CERTIFICATE %s AUTHORIZATION %s FROM BINARY = 0x%X", Name(certificate), Name(user), encoded)
}

// DropCertificate removes a certificate if it exists. Drop the endpoint that uses it first.
func DropCertificate(certificate string) Statement {
	return statement("IF CERT_ID(%s) IS NOT NULL DROP CERTIFICATE %s", Literal(certificate), Name(certificate))
}

// Role is what a mirroring endpoint may be used for.
type Role string

// The roles of an endpoint. Express edition has only RoleWitness, which suffices for a configuration-only replica.
const (
	RoleAll     Role = "ALL"
	RoleWitness Role = "WITNESS"
)

// Endpoints returns name, role_desc, state_desc, port, connection_auth_desc and owner of the mirroring endpoint, of
// which an instance has at most one. It needs VIEW ANY DEFINITION and returns no row without it.
func Endpoints() Statement {
	return Statement{Text: `SELECT e.name, e.role_desc, e.state_desc, t.port, e.connection_auth_desc,
       SUSER_NAME(e.principal_id) AS owner
  FROM sys.database_mirroring_endpoints e JOIN sys.tcp_endpoints t ON t.endpoint_id = e.endpoint_id`}
}

// EndpointGrants returns grantee and state_desc (GRANT, GRANT_WITH_GRANT_OPTION or DENY) of each CONNECT permission on
// the mirroring endpoint. Its owner and members of sysadmin connect without one.
func EndpointGrants() Statement {
	return Statement{Text: `SELECT SUSER_NAME(p.grantee_principal_id) AS grantee, p.state_desc
  FROM sys.server_permissions p JOIN sys.database_mirroring_endpoints e ON e.endpoint_id = p.major_id
 WHERE p.class = 105 AND p.type = 'CO'`}
}

// CreateEndpoint creates and starts the mirroring endpoint. Without a certificate it uses Windows authentication, which
// endpoints on Linux do not support.
func CreateEndpoint(endpoint string, port int, role Role, certificate string) Statement {
	authentication := "WINDOWS NEGOTIATE"
	if certificate != "" {
		authentication = "CERTIFICATE " + Name(certificate)
	}
	return statement("CREATE ENDPOINT %s STATE = STARTED AS TCP (LISTENER_PORT = %d) FOR DATABASE_MIRRORING "+
		"(AUTHENTICATION = %s, ENCRYPTION = REQUIRED ALGORITHM AES, ROLE = %s)", Name(endpoint), port, authentication, role)
}

// SetEndpointRole changes the role of the mirroring endpoint.
func SetEndpointRole(endpoint string, role Role) Statement {
	return statement("ALTER ENDPOINT %s FOR DATABASE_MIRRORING (ROLE = %s)", Name(endpoint), role)
}

// GrantConnect lets the peer that authenticates as login connect to the endpoint.
func GrantConnect(endpoint, login string) Statement {
	return statement("GRANT CONNECT ON ENDPOINT::%s TO %s", Name(endpoint), Name(login))
}

// DropEndpoint removes an endpoint if it exists.
func DropEndpoint(endpoint string) Statement {
	return statement("IF EXISTS (SELECT * FROM sys.endpoints WHERE name = %s) DROP ENDPOINT %s",
		Literal(endpoint), Name(endpoint))
}

// Certificates returns the name of each certificate in master, SQL Server's own (##MS_...##) among them.
func Certificates() Statement { return Statement{Text: "SELECT name FROM sys.certificates"} }
