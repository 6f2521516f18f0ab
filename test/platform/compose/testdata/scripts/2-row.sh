# shellcheck shell=bash
# Not executable, so it is sourced. It logs in both ways that work in the official images.
echo "insert into seeded values ('half')" | docker_process_sql
sql="update seeded set origin = 'script'"
if [ -n "${PGDATA:-}" ]; then
	psql -v ON_ERROR_STOP=1 --username "$POSTGRES_USER" --dbname "$POSTGRES_DB" -c "$sql"
else
	mariadb -uroot -p"$MARIADB_ROOT_PASSWORD" "$MARIADB_DATABASE" -e "$sql"
fi
