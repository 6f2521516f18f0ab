package model

import (
	"slices"
	"strings"
)

// This file holds the catalog that a fake instance keeps in master: logins, users, keys, certificates and the
// mirroring endpoint. The T-SQL layer changes it; the model reads it to decide which peers may connect.

// MasterState is the catalog at one moment. Names compare without regard to case.
type MasterState struct {
	Installed    string // user:password of the first administrator, as last given at a start
	Prepared     bool   // Prepare has run
	Logins       []Login
	Users        []string // of master; each has its login's name
	MasterKey    bool
	Certificates []Certificate
	Endpoint     *Endpoint // nil if there is none
}

// Login is a server principal.
type Login struct {
	Name, Password string
	SID            string // 0x and hexadecimal digits
	Windows        bool
	Disabled       bool
	Sysadmin       bool
	Permissions    []string
}

// Certificate is a certificate in master.
type Certificate struct {
	Name    string
	Owner   string // a user; "" for dbo
	Encoded string // stands for the public key: 0x and hexadecimal digits
	Private bool   // the private key is here, protected by the master key
}

// Endpoint is the mirroring endpoint.
type Endpoint struct {
	Name, Owner string
	Role        string   // "" for the role in the instance's options
	Port        int      // 0 for the address in the instance's options
	Certificate string   // "" for Windows authentication
	Grantees    []string // logins with CONNECT
}

// Permissions lists the server permissions that the fake knows. Members of sysadmin have them all.
func Permissions() []string {
	return []string{
		"CONNECT SQL", "VIEW ANY DATABASE", "VIEW SERVER STATE", "VIEW ANY DEFINITION", "ALTER ANY DATABASE",
		"ALTER ANY ENDPOINT", "ALTER ANY AVAILABILITY GROUP", "CONTROL SERVER",
	}
}

// Has reports whether the login has a server permission.
func (l Login) Has(permission string) bool {
	return l.Sysadmin || permission == "CONNECT SQL" || permission == "VIEW ANY DATABASE" ||
		slices.Contains(l.Permissions, permission) || slices.Contains(l.Permissions, "CONTROL SERVER")
}

// Named returns a predicate that compares names.
func Named(name string) func(string) bool {
	return func(other string) bool { return strings.EqualFold(name, other) }
}

// Login finds a login; nil if there is none.
func (s *MasterState) Login(name string) *Login {
	for i := range s.Logins {
		if strings.EqualFold(s.Logins[i].Name, name) {
			return &s.Logins[i]
		}
	}
	return nil
}

// Certificate finds a certificate; nil if there is none.
func (s *MasterState) Certificate(name string) *Certificate {
	for i := range s.Certificates {
		if strings.EqualFold(s.Certificates[i].Name, name) {
			return &s.Certificates[i]
		}
	}
	return nil
}

// AdminSID is the SID of the login that the installation creates.
const AdminSID = "0x01"

// Install creates the first administrator from user:password. A password set by ALTER LOGIN outlasts a restart with the
// same value.
func (s *MasterState) Install(login string) {
	if login == s.Installed {
		return
	}
	s.Installed = login
	name, password, _ := strings.Cut(login, ":")
	s.Logins = slices.DeleteFunc(s.Logins, func(l Login) bool { return l.SID == AdminSID })
	s.Logins = append(s.Logins, Login{Name: name, Password: password, SID: AdminSID, Sysadmin: true})
}

// Prepare sets up an endpoint as an administrator would have. All prepared instances share one certificate.
func (s *MasterState) Prepare() {
	if s.Prepared {
		return
	}
	const peer, certificate = "mirroring_login", "mirroring_certificate"
	owner, _, _ := strings.Cut(s.Installed, ":")
	s.Prepared, s.MasterKey = true, true
	s.Logins = append(s.Logins, Login{Name: peer, Password: "unused", SID: "0x" + strings.Repeat("02", 16)})
	s.Users = append(s.Users, peer)
	s.Certificates = append(s.Certificates, Certificate{Name: certificate, Owner: peer, Encoded: "0x3082", Private: true})
	s.Endpoint = &Endpoint{Name: "Mirroring", Owner: owner, Certificate: certificate, Grantees: []string{peer}}
}

// Credential returns what the endpoint presents to a peer: its certificate's public key, or "" for Windows
// authentication.
func (s *MasterState) Credential() string {
	if s.Endpoint == nil {
		return ""
	}
	if c := s.Certificate(s.Endpoint.Certificate); c != nil {
		return c.Encoded
	}
	return ""
}

// Admits reports whether a peer with that credential may connect to the endpoint. The fake has no service accounts, so
// with Windows authentication it admits every peer that uses it too.
func (s *MasterState) Admits(credential string, onWindows bool) bool {
	if s.Endpoint == nil {
		return false
	}
	if s.Endpoint.Certificate == "" {
		return onWindows && credential == ""
	}
	return slices.ContainsFunc(s.Certificates, func(c Certificate) bool {
		return c.Encoded == credential && (c.Owner == "" || s.mayConnect(c.Owner))
	})
}

func (s *MasterState) mayConnect(name string) bool {
	l := s.Login(name)
	return l != nil && !l.Disabled &&
		(l.Sysadmin || strings.EqualFold(s.Endpoint.Owner, name) || slices.ContainsFunc(s.Endpoint.Grantees, Named(name)))
}
