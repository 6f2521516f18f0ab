create table seeded (origin varchar(20));
