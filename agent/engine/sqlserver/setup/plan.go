package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/doctor"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/recipe"
)

// sqlTimeout bounds each phase that talks to the instance, so that one that hangs does not hang the command.
const sqlTimeout = time.Minute

// Plan is what setup has decided for one instance.
type Plan struct {
	Server doctor.Server
	Mode   sqlserver.Mode
	Config sqlserver.Config
	// Gate is where the agent's exclusive gate listens in a new configuration; empty for none.
	Gate    string
	Changes []Change
	// Missing are the groups, or the databases to be mirrored, that are not replicated yet.
	Missing []string
	// Secondary is true if the instance is already the mirror or secondary of its databases.
	Secondary bool
	// Recipe creates what is Missing. It is empty on the second host.
	Recipe []recipe.Step

	options Options
	admin   sqlserver.Config
	// adminPassword is what was typed at the prompt.
	adminPassword string
}

// NewPlan reads the instance and decides what to do. existing is the instance's configuration if the host has one, and
// o.Mode is its mode then.
func NewPlan(ctx context.Context, o Options, existing *sqlserver.Config) (*Plan, error) {
	p := &Plan{options: o}
	loopbackOnly := false
	if existing != nil {
		p.Config = *existing
	} else {
		i, err := o.locateInstance()
		if err != nil {
			return nil, err
		}
		p.Config, err = o.baseConfig(i)
		if err != nil {
			return nil, err
		}
		loopbackOnly = i.Name != "" && i.LoopbackOnly()
	}
	agent := p.tryAgent(ctx)
	decide := func(s survey) error { return p.decide(s, agent, existing == nil, loopbackOnly) }
	// A prepared instance needs no administrator, so the command can be repeated without the password.
	if agent.err == nil && p.Config.User != "" {
		if s, err := readSurvey(ctx, p.Config); err == nil {
			base := p.Config
			if err := decide(s); err != nil || len(p.Changes) == 0 {
				return p, err
			}
			p.Config = base
		}
	} else if agent.err != nil && agent.hasPassword && sqlserver.Refusal(agent.err) == "" {
		return nil, unreachableError(agent.err)
	}
	s, err := p.surveyAsAdmin(ctx)
	if err != nil {
		return nil, err
	}
	return p, decide(s)
}

func unreachableError(err error) error {
	return fmt.Errorf("connect to SQL Server: %w; check that it runs, or give its address with --instance HOST:PORT", err)
}

// decide fills in the plan. It is pure except for reading the password file, or generating the password.
func (p *Plan) decide(s survey, agent agentLogin, fresh, loopbackOnly bool) (err error) {
	o := p.options
	p.Server = s.Server
	secondary := func(g doctor.Group) bool { return g.Role == sqlserver.GroupRoleSecondary }
	p.Secondary = slices.ContainsFunc(s.Groups, secondary) ||
		slices.ContainsFunc(s.Sessions, func(m sqlserver.MirroringRow) bool { return m.Role == sqlserver.RoleMirror })
	p.Mode, err = s.chooseMode(o)
	if err != nil {
		return err
	}
	if !o.LoginOnly {
		if err := s.Unsuitable(p.Mode); err != nil {
			return fmt.Errorf("%s: %w (--login-only prepares a configuration-only instance)", s.Name, err)
		}
		if fresh {
			if err := s.chooseMembers(&p.Config, p.Mode, o); err != nil {
				return err
			}
			p.chooseGate(loopbackOnly)
		}
		p.Missing = s.missingObjects(p.Config, p.Mode)
		if len(p.Missing) > 0 && !o.Second {
			p.Recipe, err = s.buildRecipe(p.Config, p.Mode, o)
			if err != nil {
				return err
			}
		}
	}
	p.Changes, err = p.loginChanges(s, agent)
	return err
}

// chooseGate puts the agent's gate in front of an instance that needs it as its fence, or that accepts no remote
// clients.
func (p *Plan) chooseGate(loopbackOnly bool) {
	if p.Mode == sqlserver.ModeRescue || (!loopbackOnly && (!p.options.Windows || p.Mode != sqlserver.ModeMirroring)) {
		return
	}
	p.Gate = p.Config.Advertise
	if !loopbackOnly {
		_, port, _ := net.SplitHostPort(p.Config.Listen) // baseConfig has joined it
		p.Config.Listen = net.JoinHostPort("127.0.0.1", port)
	}
}

func readSurvey(ctx context.Context, login sqlserver.Config) (s survey, err error) {
	ctx, cancel := context.WithTimeout(ctx, sqlTimeout)
	defer cancel()
	client := sqlserver.NewClient(login, login.ConnectAddress())
	defer client.Close()
	s.Server, err = doctor.Inspect(ctx, client)
	if err != nil {
		return s, err
	}
	s.State, err = doctor.ReadState(ctx, client, s.Server)
	if err != nil {
		return s, err
	}
	for _, g := range s.Groups {
		lease, err := client.Lease(ctx, g.Name)
		if err != nil {
			return s, err
		}
		s.leased = s.leased || (lease.Known && !lease.Unlimited)
	}
	return s, nil
}

// surveyAsAdmin obtains the administrator's credentials and reads the instance with them.
func (p *Plan) surveyAsAdmin(ctx context.Context) (survey, error) {
	o := p.options
	p.admin = p.Config
	p.admin.User = cmp.Or(o.AdminUser, "sa")
	p.admin.PasswordFile = o.AdminPasswordFile
	p.admin.PasswordEnv = ""
	switch {
	case o.AdminPasswordFile != "":
	case os.Getenv(AdminPasswordEnv) != "":
		p.admin.PasswordEnv = AdminPasswordEnv
	case o.Windows && o.AdminUser == "":
		p.admin.User = ""
	case o.AskPassword == nil:
		return survey{}, usagef("the agent's login is not ready, and preparing it needs the password of %s: give it with "+
			"--admin-password-file or in %s, or run this on a terminal", p.admin.User, AdminPasswordEnv)
	default:
		var err error
		p.adminPassword, err = o.AskPassword(p.admin.User)
		if err != nil {
			return survey{}, fmt.Errorf("read the password of %s: %w", p.admin.User, err)
		}
		p.admin.PasswordEnv = AdminPasswordEnv
	}
	var s survey
	err := p.asAdmin(func() (err error) {
		s, err = readSurvey(ctx, p.admin)
		return err
	})
	who := cmp.Or(p.admin.User, "the current Windows account")
	switch {
	case s.Login != "" && !s.Sysadmin:
		return s, usagef("%s is not a member of sysadmin: name one with --admin-user", s.Login)
	case sqlserver.NumberOf(err) == errLoginFailed:
		// The error's own advice is about the agent's login.
		return s, fmt.Errorf("SQL Server at %s refused the login of %s (error %d): check the password, or name another "+
			"member of sysadmin with --admin-user", p.admin.ConnectAddress(), who, errLoginFailed)
	case sqlserver.ClassOf(err) == sqlserver.ClassUnreachable:
		return s, unreachableError(err)
	case err != nil:
		return s, fmt.Errorf("read the instance as %s: %w", who, err)
	}
	return s, nil
}

// asAdmin runs do while a typed password is in this process's environment, the only place besides a file from which a
// client takes one. No other program is started meanwhile.
func (p *Plan) asAdmin(do func() error) error {
	if p.adminPassword == "" {
		return do()
	}
	if err := os.Setenv(AdminPasswordEnv, p.adminPassword); err != nil {
		return err
	}
	return errors.Join(do(), os.Unsetenv(AdminPasswordEnv))
}
