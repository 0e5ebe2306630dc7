//! Command table of the geospatial commands.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, Keys, Plain, block,
    command, double, integer, key, one_of, string, word,
};

use super::{add, lookup, search};
use crate::sorted_sets::has_no_options;

/// Unit of a distance.
const UNIT: Argument = one_of(
    "unit",
    &[
        word("m", "M"),
        word("km", "KM"),
        word("ft", "FT"),
        word("mi", "MI"),
    ],
);

const CORNER: Argument = block("vertices", &[double("longitude"), double("latitude")]);

const BY: Argument = one_of(
    "by",
    &[
        block("circle", &[double("radius").after("BYRADIUS"), UNIT]),
        block(
            "box",
            &[double("width").after("BYBOX"), double("height"), UNIT],
        ),
        block(
            "polygon",
            &[
                integer("num-vertices").after("BYPOLYGON"),
                CORNER.multiple(),
            ],
        )
        .since("9.0.0"),
    ],
);

const FROM: Argument = one_of(
    "from",
    &[
        string("member").after("FROMMEMBER"),
        block(
            "longitude_latitude",
            &[double("longitude"), double("latitude")],
        )
        .after("FROMLONLAT"),
    ],
);

const COUNT_SINCE_6_2: Argument = block(
    "count",
    &[
        integer("count").after("COUNT"),
        word("any", "ANY").since("6.2.0").optional(),
    ],
)
.optional();

const COUNT: Argument = block(
    "count",
    &[
        integer("count").after("COUNT"),
        word("any", "ANY").optional(),
    ],
)
.optional();

const ORDER: Argument = one_of("order", &[word("asc", "ASC"), word("desc", "DESC")]).optional();

const STOREDIST: Argument = KEY.of_key_spec(2).after("STOREDIST").optional();

const STORE: Argument = KEY.of_key_spec(1).after("STORE").optional();

const WITH_COORDINATES: Argument = word("withcoord", "WITHCOORD").optional();

const WITH_DISTANCES: Argument = word("withdist", "WITHDIST").optional();

const WITH_HASHES: Argument = word("withhash", "WITHHASH").optional();

const BY_RADIUS: &str = "O(log N + M) for M of N places near the circle";
const BY_SHAPE: &str = "O(log N + M) for M of N places near the shape";

/// Common properties of the geospatial commands.
const GEO: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::GEO])
    .group("geo")
    .since("3.2.0");

/// The geospatial commands.
pub static COMMANDS: &[CommandSpec] = &[
    command("geoadd", -5, GEO)
        .handler(Handler::Data(add::geoadd))
        .summary("Adds places, or moves existing ones.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .plain(Plain::If(has_no_options))
        .complexity("O(log N) for each place, among N")
        .history(&[("6.2.0", "Takes `CH`, `NX` and `XX`.")])
        .arguments(&[
            KEY,
            one_of("condition", &[word("nx", "NX"), word("xx", "XX")])
                .since("6.2.0")
                .optional(),
            word("change", "CH").since("6.2.0").optional(),
            block(
                "longitude_latitude_member",
                &[double("longitude"), double("latitude"), string("member")],
            )
            .multiple(),
        ]),
    command("geodist", -4, GEO)
        .handler(Handler::Data(lookup::geodist))
        .summary("Returns the distance between two places.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity("O(log(N))")
        .arguments(&[KEY, string("member1"), string("member2"), UNIT.optional()]),
    command("geohash", -2, GEO)
        .handler(Handler::Data(lookup::geohash))
        .summary("Returns the standard geohashes of places.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity("O(1) for each place")
        .arguments(&[KEY, string("member").multiple()]),
    command("geopos", -2, GEO)
        .handler(Handler::Data(lookup::geopos))
        .summary("Returns the longitudes and latitudes of places.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity("O(1) for each place")
        .arguments(&[KEY, string("member").multiple()]),
    command("georadius", -6, GEO)
        .handler(Handler::Data(search::georadius))
        .summary("Finds places in a circle, and can store them.")
        .flags(&[Flags::GROWS])
        .key_specs(&[
            KeySpec::first(KeyFlags::READS),
            KeySpec::first(KeyFlags::REPLACES).behind("STORE", 6),
            KeySpec::first(KeyFlags::REPLACES).behind("STOREDIST", 6),
        ])
        .positions(Keys::Found(search::keys_of_georadius))
        .complexity(BY_RADIUS)
        .deprecated(
            "6.2.0",
            "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` argument",
        )
        .history(&[
            ("6.2.0", "`COUNT` takes `ANY`."),
            ("7.0.0", "Takes units in upper case."),
        ])
        .arguments(&[
            KEY,
            double("longitude"),
            double("latitude"),
            double("radius"),
            UNIT,
            WITH_COORDINATES,
            WITH_DISTANCES,
            WITH_HASHES,
            COUNT_SINCE_6_2,
            ORDER,
            STORE,
            STOREDIST,
        ]),
    command("georadius_ro", -6, GEO)
        .handler(Handler::Data(search::georadius_ro))
        .summary("Finds places in a circle.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("3.2.10")
        .complexity(BY_RADIUS)
        .deprecated("6.2.0", "`GEOSEARCH` with the `BYRADIUS` argument")
        .history(&[("6.2.0", "`COUNT` takes `ANY`.")])
        .arguments(&[
            KEY,
            double("longitude"),
            double("latitude"),
            double("radius"),
            UNIT,
            WITH_COORDINATES,
            WITH_DISTANCES,
            WITH_HASHES,
            COUNT_SINCE_6_2,
            ORDER,
        ]),
    command("georadiusbymember", -5, GEO)
        .handler(Handler::Data(search::georadiusbymember))
        .summary("Finds places in a circle around one of them, and can store them.")
        .flags(&[Flags::GROWS])
        .key_specs(&[
            KeySpec::first(KeyFlags::READS),
            KeySpec::first(KeyFlags::REPLACES).behind("STORE", 5),
            KeySpec::first(KeyFlags::REPLACES).behind("STOREDIST", 5),
        ])
        .positions(Keys::Found(search::keys_of_georadius))
        .complexity(BY_RADIUS)
        .deprecated(
            "6.2.0",
            "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` and `FROMMEMBER` arguments",
        )
        .history(&[("7.0.0", "Takes units in upper case.")])
        .arguments(&[
            KEY,
            string("member"),
            double("radius"),
            UNIT,
            WITH_COORDINATES,
            WITH_DISTANCES,
            WITH_HASHES,
            COUNT,
            ORDER,
            STORE,
            STOREDIST,
        ]),
    command("georadiusbymember_ro", -5, GEO)
        .handler(Handler::Data(search::georadiusbymember_ro))
        .summary("Finds places in a circle around one of them.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("3.2.10")
        .complexity(BY_RADIUS)
        .deprecated(
            "6.2.0",
            "`GEOSEARCH` with the `BYRADIUS` and `FROMMEMBER` arguments",
        )
        .arguments(&[
            KEY,
            string("member"),
            double("radius"),
            UNIT,
            WITH_COORDINATES,
            WITH_DISTANCES,
            WITH_HASHES,
            COUNT,
            ORDER,
        ]),
    command("geosearch", -7, GEO)
        .handler(Handler::Data(search::geosearch))
        .summary("Finds places in a circle or a rectangle.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("6.2.0")
        .complexity(BY_SHAPE)
        .history(&[("7.0.0", "Takes units in upper case.")])
        .arguments(&[
            KEY,
            FROM.optional(),
            BY,
            ORDER,
            COUNT,
            WITH_COORDINATES,
            WITH_DISTANCES,
            WITH_HASHES,
        ]),
    command("geosearchstore", -8, GEO)
        .handler(Handler::Data(search::geosearchstore))
        .summary("Stores the places in a circle or a rectangle as a new sorted set.")
        .flags(&[Flags::GROWS])
        .keys(&[
            KeySpec::first(KeyFlags::REPLACES),
            KeySpec::at(KeyFlags::READS, 2),
        ])
        .since("6.2.0")
        .complexity(BY_SHAPE)
        .history(&[("7.0.0", "Takes units in upper case.")])
        .arguments(&[
            key("destination"),
            key("source").of_key_spec(1),
            FROM.optional(),
            BY,
            ORDER,
            COUNT,
            word("storedist", "STOREDIST").optional(),
        ]),
];
