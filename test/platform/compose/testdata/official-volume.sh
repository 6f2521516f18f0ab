#!/bin/bash
# Leaves a database in the volume as the official image's entry point would. Every name and password is "app".
set -e
table="create table seeded (origin varchar(20)); insert into seeded values ('official');"
if [ -n "${PGDATA:-}" ]; then
	initdb --username app --pwfile <(echo app)
	echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
	pg_ctl start
	createdb -U app app
	psql -U app -c "$table"
	exec pg_ctl stop
fi
mariadb-install-db --datadir=/var/lib/mysql --rpm --auth-root-authentication-method=normal --skip-test-db
mariadbd --skip-networking &
until mariadb-admin ping; do sleep 0.2; done
mariadb -uroot <<SQL
drop user if exists root@'127.0.0.1', root@'::1', root@'$(hostname)';
set password for root@localhost = password('app');
grant all on *.* to root@'%' identified by 'app' with grant option;
grant usage on *.* to healthcheck@localhost identified by 'app';
create database app;
grant all on app.* to app@'%' identified by 'app';
use app;
$table
SQL
printf '[mariadb-client]\nuser=healthcheck\npassword=app\n' >/var/lib/mysql/.my-healthcheck.cnf
kill $!
wait
