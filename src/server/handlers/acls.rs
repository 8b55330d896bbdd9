//! DescribeAcls (29), versions 1 to 3, on brokers and controllers: the ACLs that match a filter, grouped by resource.

use std::collections::BTreeMap;

use klamm_net::Reply;
use klamm_protocol::messages::describe_acls_request::DescribeAclsRequest;
use klamm_protocol::messages::describe_acls_response::{
    AclDescription, DescribeAclsResource, DescribeAclsResponse,
};
use klamm_protocol::{DecodeError, ErrorCode, Str};
use klamm_security::authorization::acl::WireFilter;
use klamm_security::authorization::{Acl, AclFilter};
use klamm_types::Order as _;

use super::decided::ControllerAccess;
use crate::request::call::{Call, text};

pub(crate) fn describe<S: ControllerAccess>(service: &S, call: &Call) -> Result<Reply, DecodeError> {
    let request: DescribeAclsRequest = call.decode()?;
    if service.authorizer().is_none() {
        return Ok(rejected(call, ErrorCode::SecurityDisabled, "No Authorizer is configured on the broker."));
    }
    let filter = AclFilter::from_wire(WireFilter {
        resource_type: request.resource_type_filter,
        resource_name: request.resource_name_filter.as_deref(),
        pattern: request.pattern_type_filter,
        principal: request.principal_filter.as_deref(),
        host: request.host_filter.as_deref(),
        operation: request.operation,
        permission: request.permission_type,
    });
    let filter = match filter {
        Ok(filter) => filter,
        Err(error) => return Ok(rejected(call, ErrorCode::InvalidRequest, error.to_string())),
    };
    let image = service.controller().image();
    let mut found: BTreeMap<_, Vec<Acl<'_>>> = BTreeMap::new();
    for (_, acl) in image.acls().iter().filter(|(_, acl)| filter.matches(acl)) {
        found.entry((acl.resource_type, acl.resource_name, acl.pattern_type)).or_default().push(acl);
    }
    let resources = found.into_iter().map(|((resource_type, name, pattern_type), mut acls)| {
        acls.order();
        DescribeAclsResource {
            resource_type: resource_type.id(),
            resource_name: Str::from(name),
            pattern_type: pattern_type.id(),
            acls: acls.iter().map(description).collect(),
            ..DescribeAclsResource::default()
        }
    });
    let resources = resources.collect();
    Ok(call.reply(&DescribeAclsResponse { resources, ..DescribeAclsResponse::default() }))
}

fn description(acl: &Acl<'_>) -> AclDescription {
    AclDescription {
        principal: Str::from(acl.principal),
        host: Str::from(acl.host),
        operation: acl.operation.id(),
        permission_type: acl.permission.id(),
        ..AclDescription::default()
    }
}

fn rejected(call: &Call, error: ErrorCode, why: impl Into<String>) -> Reply {
    let error_code = error.code();
    let error_message = text(why);
    call.reply(&DescribeAclsResponse { error_code, error_message, ..DescribeAclsResponse::default() })
}
