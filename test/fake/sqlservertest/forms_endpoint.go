package sqlservertest

import (
	"context"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

// endpointForms are the statements on the master key, certificates and the mirroring endpoint.
var endpointForms = []form{
	catalogForm("CREATE MASTER KEY ENCRYPTION BY PASSWORD = <password>", func(c *model.MasterState, _ []string) error {
		if c.MasterKey {
			return sqlError(15578, 16, "There is already a master key in the database.")
		}
		c.MasterKey = true
		return nil
	}),
	catalogForm("DROP MASTER KEY", dropMasterKey),
	catalogForm("CREATE CERTIFICATE <name> WITH SUBJECT = <rest>", func(c *model.MasterState, words []string) error {
		return createCertificate(c, model.Certificate{Name: words[0], Encoded: randomBinary(), Private: true})
	}),
	catalogForm("CREATE CERTIFICATE <name> AUTHORIZATION <name> FROM BINARY = <word>",
		func(c *model.MasterState, w []string) error {
			return createCertificate(c, model.Certificate{Name: w[0], Owner: w[1], Encoded: w[2]})
		}),
	catalogForm("DROP CERTIFICATE <name>", dropCertificate),

	commandForm("CREATE ENDPOINT <name> STATE = STARTED AS TCP (LISTENER_PORT = <value>) FOR DATABASE_MIRRORING "+
		"(AUTHENTICATION = <rest>, ENCRYPTION = REQUIRED ALGORITHM AES, ROLE = <word>)", createEndpoint),
	commandForm("ALTER ENDPOINT <name> FOR DATABASE_MIRRORING (ROLE = <word>)", setEndpointRole),
	catalogForm("GRANT CONNECT ON ENDPOINT::<name> TO <name>", func(c *model.MasterState, words []string) error {
		return grantConnect(c, words, true)
	}),
	catalogForm("REVOKE CONNECT ON ENDPOINT::<name> FROM <name>", func(c *model.MasterState, words []string) error {
		return grantConnect(c, words, false)
	}),
	commandForm("DROP ENDPOINT <name>", func(_ context.Context, s *session, words []string) error {
		if err := checkEndpoint(s.masterState(), words[0]); err != nil {
			return err
		}
		return s.model().DropEndpoint()
	}),
}

func dropMasterKey(c *model.MasterState, _ []string) error {
	if !c.MasterKey {
		return errNotFound("symmetric key", "master key")
	}
	for _, cert := range c.Certificates {
		if cert.Private {
			return sqlError(15580, 16, "Cannot drop master key because certificate '%s' is encrypted by it.", cert.Name)
		}
	}
	c.MasterKey = false
	return nil
}

func createCertificate(c *model.MasterState, cert model.Certificate) error {
	switch {
	case cert.Private && !c.MasterKey:
		return sqlError(15581, 16, "Please create a master key in the database or open the master key in the session "+
			"before performing this operation.")
	case cert.Owner != "" && !slices.ContainsFunc(c.Users, model.Named(cert.Owner)):
		return errNotFound("user", cert.Owner)
	case c.Certificate(cert.Name) != nil,
		slices.ContainsFunc(c.Certificates, func(other model.Certificate) bool { return other.Encoded == cert.Encoded }):
		return sqlError(15232, 16, "A certificate with name '%s' already exists or this certificate already has been "+
			"added to the database.", cert.Name)
	}
	c.Certificates = append(c.Certificates, cert)
	return nil
}

func dropCertificate(c *model.MasterState, words []string) error {
	named := model.Named(words[0])
	switch {
	case c.Certificate(words[0]) == nil:
		return errNotFound("certificate", words[0])
	case c.Endpoint != nil && named(c.Endpoint.Certificate):
		return sqlError(15187, 16, "The certificate '%s' cannot be dropped because an endpoint uses it.", words[0])
	}
	c.Certificates = slices.DeleteFunc(c.Certificates, func(cert model.Certificate) bool { return named(cert.Name) })
	return nil
}

var endpointAuthentication = regexp.MustCompile(`^(?:WINDOWS NEGOTIATE|CERTIFICATE (` + name + `))$`)

// createEndpoint takes the name, the port, the authentication and the role.
func createEndpoint(_ context.Context, s *session, words []string) error {
	port, err := strconv.ParseUint(words[1], 10, 16)
	authentication := endpointAuthentication.FindStringSubmatch(normalizeSpace(words[2]))
	if err != nil || port == 0 || authentication == nil {
		return sqlError(errorSyntax, 15, "Incorrect syntax near 'LISTENER_PORT = %s' or '%s'.", words[1], words[2])
	}
	e := model.Endpoint{
		Name: words[0], Owner: s.currentLogin().Name, Role: words[3], Port: int(port),
		Certificate: stripQuotes(authentication[1]),
	}
	if cert := s.masterState().Certificate(e.Certificate); e.Certificate != "" && (cert == nil || !cert.Private) {
		return errNotFound("certificate with a private key", e.Certificate)
	}
	if err := s.checkEndpointRole(e.Role); err != nil {
		return err
	}
	return s.model().CreateEndpoint(e)
}

func (s *session) checkEndpointRole(role string) error {
	switch {
	case !slices.Contains([]string{"ALL", "PARTNER", "WITNESS"}, role):
		return sqlError(errorSyntax, 15, "Incorrect syntax near '%s'.", role)
	case role != "WITNESS" && s.model().Options().Edition == "Express":
		return sqlError(7878, 16, "This \"ENDPOINT\" statement is not supported on this edition of SQL Server.")
	}
	return nil
}

func setEndpointRole(_ context.Context, s *session, words []string) error {
	if err := s.checkEndpointRole(words[1]); err != nil {
		return err
	}
	return s.model().Catalog().Update(func(c *model.MasterState) error {
		if err := checkEndpoint(c, words[0]); err != nil {
			return err
		}
		c.Endpoint.Role = words[1]
		return nil
	})
}

func checkEndpoint(c *model.MasterState, endpoint string) error {
	if c.Endpoint == nil || !strings.EqualFold(c.Endpoint.Name, endpoint) {
		return errNotFound("endpoint", endpoint)
	}
	return nil
}

// grantConnect takes the endpoint and a login. Links that are open stay open.
func grantConnect(c *model.MasterState, words []string, granted bool) error {
	if err := checkEndpoint(c, words[0]); err != nil {
		return err
	}
	l := c.Login(words[1])
	if l == nil {
		return errNotFound("login", words[1])
	}
	c.Endpoint.Grantees = withMember(c.Endpoint.Grantees, l.Name, granted)
	return nil
}
