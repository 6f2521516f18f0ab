# Added to either Compose file: variables from files, and initialization scripts. Paths begin at deploy/compose.
x-host: &host
  environment:
    POSTGRES_USER: ""
    POSTGRES_USER_FILE: /secrets/name
    POSTGRES_DB_FILE: /secrets/name
    MARIADB_USER: ""
    MARIADB_USER_FILE: /secrets/name
    MARIADB_DATABASE: ""
    MARIADB_DATABASE_FILE: /secrets/name
    MARIADB_ROOT_PASSWORD_FILE: /secrets/name
  volumes:
    - ../../test/platform/compose/testdata/secrets:/secrets:ro
    - ../../test/platform/compose/testdata/scripts:/docker-entrypoint-initdb.d:ro

services: {db1: *host, db2: *host}
